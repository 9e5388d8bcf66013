// Resolver resolves host names for an event loop without blocking it. Each request gets a current
// result, because a pod that restarts has a new address at once.
//
// Threads     Use it only on the loop's thread. Lookups run on detached threads, because the
//             system's resolver can hang for a minute if its DNS servers are unreachable.
// Errors      Errors come from LookUpHost(). If a lookup fails or takes longer than kFallbackDelay,
//             and the name was resolved before, the previous addresses are returned instead.
// Limits      At most kLookupsMax lookups run at once, and at most one per name. The previous
//             addresses of up to kNamesMax names are kept.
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
  static constexpr std::chrono::nanoseconds kFallbackDelay = std::chrono::milliseconds(300);
  static constexpr size_t kLookupsMax = 8;
  static constexpr size_t kNamesMax = 256;

  explicit Resolver(Loop& loop);
  Resolver(const Resolver&) = delete;
  Resolver& operator=(const Resolver&) = delete;
  ~Resolver();

  using Done = absl::AnyInvocable<void(StatusOr<std::vector<SocketAddress>>)>;
  // Resolves `host` and calls `done` exactly once, always after this method has returned. The
  // addresses have port 0. Returns a ticket for Cancel().
  uint64_t Resolve(const std::string& host, Done done);
  // Cancels a request so that its callback is not called. Does nothing if it has already completed.
  void Cancel(uint64_t ticket);

 private:
  using Addresses = std::vector<SocketAddress>;
  struct Name {
    Addresses addresses;  // The result of the last successful lookup.
    bool lookup_running = false;
  };
  struct Waiter {
    std::string host;
    Done done;
    // If the DNS lookup is slow, this timer completes the request with the addresses from the
    // previous lookup.
    std::unique_ptr<LoopTimer> fallback{};
  };
  void StartLookup(const std::string& host);
  void OnLookupDone(const std::string& host, StatusOr<Addresses> result);
  void Complete(uint64_t ticket, StatusOr<Addresses> result);

  Loop& loop_;
  const std::shared_ptr<LoopGate> gate_;
  std::map<std::string, Name> names_;
  std::map<uint64_t, Waiter> waiters_;
  uint64_t last_ticket_ = 0;
  size_t running_lookups_ = 0;
};

}  // namespace mainstay::net
