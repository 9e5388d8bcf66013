// Resolver: host names to addresses without blocking the loop.
//
// Threads  The loop's. Lookups run on detached threads, because the system's
//          resolver may hang for a minute when its servers are gone.
// Errors   Those of LookUpHost(). When a name was found before, the old addresses
//          stand in for a lookup that fails or takes longer than kFallbackDelay.
// Limits   kLookupsMax at a time, one for each name; kNamesMax remembered.
#pragma once

#include <chrono>
#include <cstdint>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "absl/functional/any_invocable.h"

#include "base/common/status.h"
#include "base/env/address.h"
#include "net/io/loop.h"
#include "net/io/loop_gate.h"
#include "net/io/loop_timer.h"

namespace mainstay::net {

class Resolver {
 public:
  static constexpr std::chrono::nanoseconds kFresh = std::chrono::seconds(5);
  static constexpr std::chrono::nanoseconds kFallbackDelay = std::chrono::milliseconds(300);
  static constexpr size_t kLookupsMax = 8;
  static constexpr size_t kNamesMax = 256;

  explicit Resolver(Loop& loop);
  Resolver(const Resolver&) = delete;
  Resolver& operator=(const Resolver&) = delete;
  ~Resolver();

  using Done = absl::AnyInvocable<void(StatusOr<std::vector<SocketAddress>>)>;
  // Calls `done` once, never from inside this call. Ports are 0. The number is for Cancel().
  uint64_t Resolve(const std::string& host, Done done);
  // `done` will not be called. Harmless when it was.
  void Cancel(uint64_t ticket);

 private:
  using Addresses = std::vector<SocketAddress>;
  struct Name {
    Addresses addresses;  // of the last lookup that found any
    MonoTime found_at{};
    bool looking = false;
  };
  struct Waiter {
    std::string host;
    Done done;
    std::unique_ptr<LoopTimer> fallback{};  // with old addresses at hand
  };
  void Look(const std::string& host);
  void Found(const std::string& host, StatusOr<Addresses> result);
  void Answer(uint64_t ticket, StatusOr<Addresses> result);

  Loop& loop_;
  const std::shared_ptr<LoopGate> gate_;
  std::map<std::string, Name> names_;
  std::map<uint64_t, Waiter> waiters_;
  uint64_t last_ticket_ = 0;
  size_t looking_ = 0;
};

}  // namespace mainstay::net
