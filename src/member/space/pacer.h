// Pacer limits how fast each key group may write while history fills the store.
//
// Every key group gets the same rate, which is proportional to the space below 95% of the quota. A
// flood therefore slows down exponentially and does not fill the store. It speeds up again as
// compactions free its history. A quiet key group stays below the rate and never waits.
//
// Threads     The class is not thread-safe.
// Limits      Up to 64 key groups have their own rate. Further groups share one with the groups in
//             the same top-level directory, so that a flood gains nothing by using many groups.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>

#include "base/common/log_limit.h"
#include "base/env/clock.h"
#include "member/state/options.h"
#include "store/mvcc/usage.h"

namespace mainstay::server {

class Pacer {
 public:
  explicit Pacer(const Options& options) : options_(options) {}

  // Decides on a write of `bytes` to `key`, in a store with the usage `total`. Returns nullopt, and
  // charges the write, if it may proceed now. Otherwise returns the name of the exhausted allowance. A
  // write that is paced `alone` has an allowance for its key instead of its key group.
  std::optional<std::string> Charge(
      std::string_view key, bool alone, int64_t bytes, const mvcc::Usage& total, MonoTime now);
  // Forgets idle key groups, and counts the busy ones. Call this method regularly.
  void Tick(MonoTime now);
  // Returns true if a write had to wait during the last second. Charge() must then see all writes,
  // even if the store is no longer almost full.
  bool busy() const { return busy_ > 0; }

 private:
  // A token bucket that holds the bytes which may be written. It is negative after a large write.
  struct Allowance {
    double bytes = 0;
    MonoTime updated{0};
    MonoTime exhausted = MonoTime::min();  // When a write last had to wait.
  };
  using Allowances = std::map<std::string, Allowance, std::less<>>;
  // Returns the rate of one allowance, in bytes per second.
  double Rate(const mvcc::Usage& total) const;
  std::string GroupFor(std::string_view key) const;

  const Options& options_;
  Allowances groups_;
  Allowances keys_;
  int64_t busy_ = 0;  // The number of allowances that were exhausted during the last second.
  LogLimit warnings_{std::chrono::seconds(10)};
};

}  // namespace mainstay::server
