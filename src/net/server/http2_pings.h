// Http2Pings: when to send a keep-alive ping, and whether the peer pings too often.
//
// Threads  The connection's loop.
// Sources  grpc-go: internal/transport/http2_server.go, keepalive and handlePing.
#pragma once

#include <chrono>
#include <optional>
#include <utility>

#include "net/server/server.h"

namespace mainstay::net {

class Http2Pings {
 public:
  Http2Pings(const ServerOptions& options, MonoTime now) : options_(options), last_input_(now) {}

  void OnInput(MonoTime now) {
    last_input_ = now;
    ping_sent_.reset();
  }
  // Returns true once for each silence that calls for a ping.
  bool ShouldPing(MonoTime now) {
    const bool enabled =
        options_.keepalive_interval.count() > 0 && options_.keepalive_timeout.count() > 0;
    if (!enabled || ping_sent_ || now - last_input_ <= options_.keepalive_interval) {
      return false;
    }
    ping_sent_ = now;
    return true;
  }
  bool TimedOut(MonoTime now) const {
    return ping_sent_ && now - *ping_sent_ > options_.keepalive_timeout;
  }

  // Clients measure bandwidth with a ping after our headers or data, so that one is always allowed.
  void OnResponseSent() { responded_ = true; }
  // Counts a ping of the peer. Returns false if too many have come early.
  bool AcceptPing(MonoTime now, bool has_streams) {
    const auto gap = now - std::exchange(last_peer_ping_, now);
    if (std::exchange(responded_, false) || options_.ping_min_interval.count() <= 0) {
      strikes_ = 0;
      return true;
    }
    const bool early = gap < (has_streams ? options_.ping_min_interval : kIdleInterval);
    return !early || ++strikes_ <= kStrikesMax;
  }

 private:
  static constexpr int kStrikesMax = 2;
  static constexpr std::chrono::nanoseconds kIdleInterval = std::chrono::hours(2);

  const ServerOptions& options_;
  MonoTime last_input_;
  std::optional<MonoTime> ping_sent_;
  MonoTime last_peer_ping_ = -kIdleInterval;
  int strikes_ = 0;
  bool responded_ = false;
};

}  // namespace mainstay::net
