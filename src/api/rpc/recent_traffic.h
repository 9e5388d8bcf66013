// RecentTraffic counts the reads of one event loop by group and method, and the latency of its
// reads and writes. A group is a resource of the KeySchema, or else the first directory of a key.
//
// Role        A Call reports here when it ends. Admin.Traffic sums up the event loops.
// Invariants  I1 No group reports more than it received, and the sum of all groups is exact.
//             I2 There is no timer. A request replaces the counts of an expired period.
// Threads     All methods are thread-safe. Only a report competes with the event loop for the lock.
// Limits      A period has kGroupsMax groups. When it is full, the lighter half moves to
//             kOtherGroups. All periods together take less than 1 MiB.
// Sources     Decision D168.
#pragma once

#include <array>
#include <chrono>
#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <utility>

#include "absl/container/flat_hash_map.h"

#include "api/rpc/call_trace.h"
#include "base/common/key_schema.h"
#include "base/common/latency_histogram.h"
#include "base/common/mutex.h"

namespace mainstay::api {

// When reads are ranked, each one weighs as much as this many bytes of responses.
inline constexpr uint64_t kBytesPerRead = 4000;
// These groups cannot be mistaken for a prefix, because every prefix ends with a slash.
inline constexpr std::string_view kTopLevelGroup = "(top level)", kOtherGroups = "(other)";

struct ReadTally {
  uint64_t reads = 0, bytes = 0;
  double slowest_seconds = 0;
};
using ReadsByMethod = std::array<ReadTally, kReadMethodNames.size()>;

// The requests that have ended since a point in time.
struct TrafficCounts {
  MonoTime since{0};
  absl::flat_hash_map<std::string, ReadsByMethod> groups;
  LatencyHistogram gets, lists, writes;
};

class RecentTraffic {
 public:
  static constexpr std::chrono::seconds kPeriod{10}, kWindowMax{60};
  static constexpr size_t kGroupsMax = 256;

  explicit RecentTraffic(std::shared_ptr<const KeySchema> schema) : schema_(std::move(schema)) {}

  // Returns the start of the period that contains `time`.
  static MonoTime StartOfPeriod(MonoTime time) { return time - time % kPeriod; }

  // Counts a read that has ended. REQUIRES: trace.read_method is set.
  void CountRead(const CallTrace& trace);
  // Counts a write that has ended.
  void CountWrite(const CallTrace& trace);
  // Adds the period that contains `sum.since`, and all later ones, to `sum`.
  void AddTo(TrafficCounts& sum) const;

 private:
  TrafficCounts& PeriodAt(MonoTime now) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mu_);
  // The result is valid until the next call.
  std::string_view GroupOf(const CallTrace& trace) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mu_);

  const std::shared_ptr<const KeySchema> schema_;
  mutable Mutex mu_;
  std::array<TrafficCounts, kWindowMax / kPeriod + 1> periods_ ABSL_GUARDED_BY(mu_);
  std::string scratch_ ABSL_GUARDED_BY(mu_);
};

}  // namespace mainstay::api
