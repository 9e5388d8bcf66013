// SpaceState holds what a member's threads share about the space rules: how full the store is, the
// prefix quotas, and what the other members support and allow.
//
// Role        The applier updates the sizes and the quotas, and the timer thread updates the rest.
//             WriteExaminer, SpaceGate and the API read them.
// Invariants  I1 Nothing in this class affects how a Raft entry changes the store. Members may
//                therefore disagree about it without diverging.
// Threads     LoadQuotas() and Measure() run on the apply thread. The rest is thread-safe.
#pragma once

#include <atomic>
#include <cstdint>
#include <memory>
#include <string>

#include "base/common/mutex.h"
#include "member/control/compaction_plan.h"
#include "member/space/quota_table.h"
#include "member/state/options.h"
#include "member/state/shared_state.h"
#include "store/mvcc/store.h"

namespace mainstay::member {

// The space that one lease takes, as in an etcd database. Leases count toward the store's size.
inline constexpr int64_t kLeaseBytes = 40;

// Returns this member's part of its report. Thread-safe.
SpaceLimits OwnSpaceLimits(const Options& options, const DiskState& disk);

class SpaceState {
 public:
  SpaceState(const Options& options, const SharedState& shared)
      : options_(options), shared_(shared) {}

  // ---- Sizes. These methods take no lock.
  //
  // Returns true if the quota works as in etcd, through a stored NOSPACE alarm. fill() then
  // considers only the disks and the memory. An etcd member enforces the quota by that alarm, and
  // knows no reserve. A quota below Options::managed_quota_bytes_min (16 MiB) works like that too,
  // because tests use such a quota to provoke the alarm.
  bool quota_raises_alarm() const { return !options_.manages_space() || !supported(); }
  Fill fill() const { return FillWith(quota_raises_alarm() ? -1 : options_.quota_bytes()); }
  // Like fill(), but it always considers the quota. It serves to report the usage, whereas fill()
  // decides about writes.
  Fill fill_within_quota() const { return FillWith(options_.quota_bytes()); }
  // Returns the size of all key versions, leases, users and roles, whatever limits the store.
  int64_t store_bytes() const;
  const DiskState& disk() const { return shared_.disk; }
  // Returns how much this member accepts in vital writes while the store is full.
  int64_t reserve_bytes() const;
  // Returns how much the users and roles may take together.
  int64_t side_budget_bytes() const;
  // Returns how many leases there may be.
  int64_t leases_max() const;
  StoreSizes sizes() const { return sizes_.Get(); }
  // Records the sizes of the published state of `store`, and of the state other than keys.
  void Measure(const mvcc::Store& store, size_t leases, int64_t auth_bytes);

  // ---- Emergency compaction
  CompactionPolicy compaction_policy() const;
  void SetCompactionPolicy(CompactionPolicy policy);
  // Returns true if writes may wait for an emergency compaction of a store at `revision`. They must
  // not wait for one that is forbidden, cannot be planned yet, or would not help.
  bool MayCompactAt(int64_t revision) const;
  // Records that no compaction helps as long as the store stays at `revision`. Writes then stop
  // waiting for one, and the first of them changes the revision.
  void OnCompactionUseless(int64_t revision);
  // Asks for an emergency compaction on behalf of a write. Without a demand, none happens.
  void AddDemand(SpaceDemand demand);
  // Returns the highest demand since the last call.
  SpaceDemand TakeDemand();

  // ---- Mixed clusters
  //
  // Records, and returns, whether no member is known to lack the space rules because it runs etcd.
  // These methods take no lock.
  void set_supported(bool supported) { supported_.store(supported); }
  bool supported() const { return supported_.load(); }

  // ---- Prefix quotas
  //
  // Returns the prefix quotas, sorted by pattern. The result is never null.
  std::shared_ptr<const PrefixQuotas> quotas() const;
  // Returns true if there is a prefix quota to enforce. None is enforced while a member runs etcd,
  // because that member's clients could exceed it at will. Takes no lock.
  bool enforces_quotas() const { return has_quotas_.load() && supported(); }
  // Returns the table that holds quotas(). The result is never null.
  std::shared_ptr<const QuotaTable> quota_table() const;
  // Adopts the quota table `stored`. If that is empty or malformed, there are no quotas.
  void LoadQuotas(const std::string& stored);

 private:
  // A negative `quota` means none.
  Fill FillWith(int64_t quota) const;

  const Options& options_;
  const SharedState& shared_;
  Published<StoreSizes> sizes_;
  std::atomic<bool> supported_{true};
  std::atomic<bool> has_quotas_{false};
  std::string stored_table_;

  mutable Mutex mu_;
  CompactionPolicy policy_ ABSL_GUARDED_BY(mu_);
  int64_t useless_at_ ABSL_GUARDED_BY(mu_) = 0;
  SpaceDemand demand_ ABSL_GUARDED_BY(mu_);
  std::shared_ptr<const QuotaTable> table_ ABSL_GUARDED_BY(mu_) = std::make_shared<QuotaTable>();
};

}  // namespace mainstay::member
