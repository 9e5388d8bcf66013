// UsageSamples remembers how large the store and its directories were in the recent past. The store's
// own history cannot tell, because Kubernetes compacts it every five minutes.
//
// Role        SpaceMonitor adds the samples. ReportUsage() and FindHotKeys() read them.
// Threads     All methods are thread-safe.
// Limits      The samples are in memory only, and take at most about 8 MiB.
#pragma once

#include <chrono>
#include <cstdint>
#include <deque>
#include <memory>
#include <string>
#include <vector>

#include "base/common/mutex.h"
#include "base/env/clock.h"
#include "member/space/prefix_usage.h"

namespace mainstay::server {

inline constexpr std::chrono::minutes kGroupSampleInterval{5};
inline constexpr std::chrono::hours kGrowthPeriodMax{1};
inline constexpr std::chrono::minutes kHotKeysWindowMax{10};

// The live bytes of one group at an earlier time, and of its largest subgroups (see SubgroupOf()).
struct SampledGroup {
  std::string prefix;
  int64_t live_bytes = 0;
  // The live bytes of all subgroups that `children` lacks, and of the largest directory among them.
  int64_t omitted_bytes = 0, omitted_directory_bytes_max = 0;
  std::vector<SampledGroup> children = {};  // Sorted by prefix.

  struct Size {
    int64_t live_bytes = 0;
    bool exact = true;  // If false, `live_bytes` is an upper bound.
  };
  // Returns the size that `wanted` had. REQUIRES: its prefix starts with this group's prefix.
  Size SizeOf(const Subgroup& wanted) const;
};

class UsageSamples {
 public:
  struct Total {
    MonoTime time;
    int64_t revision;
    mvcc::Usage usage = {};
  };
  struct Groups {
    MonoTime time;
    SampledGroup root;
  };

  // Records the size and the revision of the whole store. Call it about once per second.
  void AddTotal(const mvcc::ReadView& view, MonoTime now);
  // Records the sizes of the largest groups. Call it every kGroupSampleInterval. It can take tens of
  // milliseconds, so call it on a worker pool.
  void AddGroups(const mvcc::ReadView& view, MonoTime now);

  // Returns the totals of the last kHotKeysWindowMax, oldest first.
  std::deque<Total> seconds() const;
  // Returns one total for each minute of the last day, oldest first.
  std::deque<Total> minutes() const;
  // Returns the newest sample of groups that is not after `time`, or else the oldest. Returns null if
  // there is no sample.
  std::shared_ptr<const Groups> GroupsAt(MonoTime time) const;

 private:
  mutable Mutex mu_;
  std::deque<Total> seconds_ ABSL_GUARDED_BY(mu_);
  std::deque<Total> minutes_ ABSL_GUARDED_BY(mu_);
  std::deque<std::shared_ptr<const Groups>> groups_ ABSL_GUARDED_BY(mu_);
};

}  // namespace mainstay::server
