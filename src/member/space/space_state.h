// SpaceState holds what a member's threads share about the protections against a full store: the
// prefix quotas, and whether all members support those protections.
//
// Role        The applier updates the quotas, and SpaceMonitor updates the rest. SpaceGate and the
//             Admin service read them.
// Invariants  I1 Nothing in this class affects how a Raft entry changes the store. Members may
//                therefore disagree about it without diverging.
// Threads     UpdateQuotas() and LoadQuotas() run on the apply thread. The rest is thread-safe.
#pragma once

#include <atomic>
#include <cstdint>
#include <memory>
#include <optional>
#include <vector>

#include "base/common/mutex.h"
#include "base/common/types.h"
#include "member/space/prefix_quota.h"
#include "member/state/options.h"
#include "store/mvcc/store.h"

namespace mainstay::server {

// From this share of the quota on, a member warns, and history may be compacted and paced.
inline constexpr int64_t kAlmostFullPercent = 80;

// Returns `percent` percent of `bytes`, without overflow.
constexpr int64_t PercentOf(int64_t bytes, int64_t percent) {
  return bytes / 100 * percent;
}

// Returns true if the store is almost full and history is to blame, which means that the history is
// larger than the free space. `total` is the usage of the whole store.
bool HistoryFillsStore(int64_t quota_bytes, const mvcc::Usage& total);

class SpaceState {
 public:
  explicit SpaceState(const Options& options) : options_(options) {}

  // Returns the members that are known to lack the reserve, pacing and prefix quotas, because they
  // run etcd or an older Mainstay.
  std::vector<MemberId> unsupported_members() const;
  void SetUnsupportedMembers(std::vector<MemberId> members);
  // Returns true if unsupported_members() is empty. Takes no lock.
  bool supported() const { return supported_.load(); }
  // Returns how far vital writes may exceed the quota, or 0 if the reserve is off. Takes no lock.
  int64_t reserve_bytes() const;

  // Returns the prefix quotas, sorted by pattern. The result is never null.
  std::shared_ptr<const PrefixQuotas> quotas() const;
  // Returns true if there is a prefix quota to enforce. Takes no lock.
  bool enforces_quotas() const { return has_quotas_.load() && supported(); }
  // Reads the quotas from `view`, which may block on the disk. Malformed quotas are logged and
  // ignored. After a read error, the old quotas stay in force until UpdateQuotas() succeeds.
  void LoadQuotas(const mvcc::ReadView& view);
  // Calls LoadQuotas() if the quotas have changed. Call this method after every batch of writes.
  void UpdateQuotas(const mvcc::ReadView& view);

 private:
  const Options& options_;
  std::atomic<bool> supported_{true};
  std::atomic<bool> has_quotas_{false};
  // The usage of the quota keys when they were loaded, or nullopt if loading failed. Every write to
  // those keys adds a version, so it changes their usage.
  std::optional<mvcc::Usage> loaded_ = mvcc::Usage();

  mutable Mutex mu_;
  std::vector<MemberId> unsupported_ ABSL_GUARDED_BY(mu_);
  std::shared_ptr<const PrefixQuotas> quotas_ ABSL_GUARDED_BY(mu_) =
      std::make_shared<PrefixQuotas>();
};

}  // namespace mainstay::server
