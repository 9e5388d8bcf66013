// Http2Pings implements gRPC's keepalive rules for one connection. It decides when the server sends
// a ping, and whether the client pings too often.
//
// Threads     Use it only on the connection's event loop.
// Sources     The rules follow keepalive() and handlePing() in grpc-go's
//             internal/transport/http2_server.go.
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
  // Returns true if the server must send a ping now, because the client has been silent for the
  // keepalive interval. Returns true only once for each period of silence.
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

  // Records that the server has sent headers or data. The client's next ping is then exempt from
  // the rate limit, because gRPC clients ping after receiving data to estimate the bandwidth.
  void OnResponseSent() { responded_ = true; }
  // Records a ping from the client. Returns false if the client has repeatedly pinged more often
  // than allowed. The connection must then be closed.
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
