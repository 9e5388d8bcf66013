// SpaceState holds what a member's threads share about the space rules: how full the store is, the
// prefix quotas, and what the other members support and allow.
//
// Role        The applier updates the sizes and the quotas, and the timer thread updates the rest.
//             WriteExaminer, SpaceGate and the API read them.
// Invariants  I1 Nothing in this class affects how a Raft entry changes the store. Members may
//                therefore disagree about it without diverging.
// Threads     LoadQuotas() runs on the apply thread. The rest is thread-safe.
#pragma once

#include <atomic>
#include <chrono>
#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "base/common/mutex.h"
#include "base/common/types.h"
#include "member/space/quota_table.h"
#include "member/state/options.h"
#include "member/state/shared_state.h"
#include "store/mvcc/store.h"

namespace mainstay::member {

// The limit of a store that has neither a quota nor a known disk size.
inline constexpr int64_t kNoLimit = INT64_MAX;
// The space that one lease takes, as in an etcd database.
inline constexpr int64_t kLeaseBytes = 40;
// Below this share of its limit, a store has no margins and no emergency compactions.
inline constexpr int64_t kAlmostFullPercent = 80;

// Returns `percent` percent of `bytes`, without overflow.
constexpr int64_t PercentOf(int64_t bytes, int64_t percent) {
  return bytes / 100 * percent;
}

// A measurement of how full the store is, in logical bytes (see mvcc::Usage).
struct Fill {
  int64_t bytes = 0;         // The size of all key versions, leases, users and roles.
  int64_t limit = kNoLimit;  // The quota or what the disks can hold, whichever is less.

  int64_t free() const { return limit - bytes; }
  bool full() const { return bytes >= limit; }
  bool almost_full() const { return bytes >= PercentOf(limit, kAlmostFullPercent); }
  // Returns true if compacting all history would make room for ordinary writes, and would free at
  // least 1% of the limit. `total` is the usage of all keys.
  bool HistoryMatters(const mvcc::Usage& total) const {
    return total.history_bytes >= PercentOf(limit, 1) && bytes - total.history_bytes < limit;
  }
};

// What the recent writes of this member's clients need from an emergency compaction.
struct SpaceDemand {
  int64_t free_bytes = 0;    // The free space that ordinary writes need, or 0.
  int64_t revision = 0;      // The revision whose compaction refills the reserve, or 0.
  int64_t revision_min = 0;  // The lowest revision that refills some of it.
  bool operator==(const SpaceDemand&) const = default;
};

// The settings of all members for emergency compactions, taken together.
struct CompactionPolicy {
  std::chrono::nanoseconds retention{0};
  std::string objection;  // Why this member must not compact, or empty if it may.
  // True if the member has started with an almost full store, and does not know yet which history is
  // older than the retention.
  bool starting = false;
};

class SpaceState {
 public:
  SpaceState(const Options& options, const SharedState& shared)
      : options_(options), shared_(shared) {}

  // ---- Sizes. These methods take no lock.
  //
  // Returns true if the quota works as in etcd, through a stored NOSPACE alarm. fill() then
  // considers only the disks.
  bool quota_raises_alarm() const { return !options_.manages_space() || !supported(); }
  Fill fill() const;
  // Like fill(), but the limit is never above the quota.
  Fill fill_within_quota() const;
  const DiskState& disk() const { return shared_.disk; }
  // Returns how much this member accepts in vital writes while the store is full.
  int64_t reserve_bytes() const;
  // Returns how much the leases may take. Users and roles together have the same budget.
  int64_t side_budget_bytes() const;
  int64_t lease_bytes() const { return lease_bytes_.load(); }
  // Records the size of the state other than keys.
  void SetSideBytes(size_t leases, int64_t auth_bytes);
  // Records the largest store for which enough other voters have the disk space to form a quorum.
  void SetQuorumDiskLimit(int64_t bytes) { quorum_disk_limit_.store(bytes); }

  // ---- Emergency compaction
  CompactionPolicy compaction_policy() const;
  void SetCompactionPolicy(CompactionPolicy policy);
  // Returns true if writes may wait for an emergency compaction of a store at `revision`.
  bool MayCompactAt(int64_t revision) const;
  // Records that no compaction helps as long as the store stays at `revision`.
  void OnCompactionUseless(int64_t revision);
  void AddDemand(SpaceDemand demand);
  // Returns the highest demand since the last call.
  SpaceDemand TakeDemand();

  // ---- Mixed clusters
  //
  // Returns the members that are known to lack the space rules, because they run etcd.
  std::vector<MemberId> unsupported_members() const;
  void SetUnsupportedMembers(std::vector<MemberId> members);
  // Returns true if unsupported_members() is empty. Takes no lock.
  bool supported() const { return supported_.load(); }

  // ---- Prefix quotas
  //
  // Returns the prefix quotas, sorted by pattern. The result is never null.
  std::shared_ptr<const PrefixQuotas> quotas() const;
  // Returns true if there is a prefix quota to enforce. Takes no lock.
  bool enforces_quotas() const { return has_quotas_.load() && supported(); }
  // Returns the table that holds quotas(). The result is never null.
  std::shared_ptr<const QuotaTable> quota_table() const;
  // Adopts the quota table `stored`. If that is empty or malformed, there are no quotas.
  void LoadQuotas(const std::string& stored);

 private:
  const Options& options_;
  const SharedState& shared_;
  std::atomic<int64_t> lease_bytes_{0}, auth_bytes_{0};
  std::atomic<int64_t> quorum_disk_limit_{kNoLimit};
  std::atomic<bool> supported_{true};
  std::atomic<bool> has_quotas_{false};
  std::string stored_table_;

  mutable Mutex mu_;
  CompactionPolicy policy_ ABSL_GUARDED_BY(mu_);
  int64_t useless_at_ ABSL_GUARDED_BY(mu_) = 0;
  SpaceDemand demand_ ABSL_GUARDED_BY(mu_);
  std::vector<MemberId> unsupported_ ABSL_GUARDED_BY(mu_);
  std::shared_ptr<const QuotaTable> table_ ABSL_GUARDED_BY(mu_) = std::make_shared<QuotaTable>();
};

}  // namespace mainstay::member
