// UsageSamples remembers how large the store and its directories were in the recent past. The store's
// own history cannot tell, because Kubernetes compacts it every five minutes.
//
// Role        The object is a task that takes the samples. ReportUsage() and FindHotKeys() read
//             them.
// Threads     The methods that return samples are thread-safe.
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
#include "base/env/executor.h"
#include "member/server/server.h"
#include "member/space/prefix_usage.h"

namespace mainstay::api::admin {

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
  Size SizeOf(const KeySchema& schema, const member::Subgroup& wanted) const;
};

class UsageSamples : public Task {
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

  // Both arguments must outlive this object.
  UsageSamples(const member::Server& server, const Clock& clock) : server_(server), clock_(clock) {}

  // Records the size of the store once per second, and the sizes of its largest groups every
  // kGroupSampleInterval. The latter can take tens of milliseconds.
  bool RunOnce() override;
  MonoTime NextWake() const override { return next_total_; }

  // Returns the schema by which the samples group the keys.
  const KeySchema& schema() const { return *server_.options().key_schema; }
  // Returns the totals of the last kHotKeysWindowMax, oldest first.
  std::deque<Total> seconds() const;
  // Returns one total for each minute of the last day, oldest first.
  std::deque<Total> minutes() const;
  // Returns the newest sample of groups that is not after `time`, or else the oldest. Returns null if
  // there is no sample.
  std::shared_ptr<const Groups> GroupsAt(MonoTime time) const;

 private:
  void AddTotal(const mvcc::ReadView& view, MonoTime now);
  void AddGroups(const mvcc::ReadView& view, MonoTime now);

  const member::Server& server_;
  const Clock& clock_;
  MonoTime next_total_{0}, next_groups_{0};
  mutable Mutex mu_;
  std::deque<Total> seconds_ ABSL_GUARDED_BY(mu_);
  std::deque<Total> minutes_ ABSL_GUARDED_BY(mu_);
  std::deque<std::shared_ptr<const Groups>> groups_ ABSL_GUARDED_BY(mu_);
};

}  // namespace mainstay::api::admin
