// ShadowMonitor does the periodic work of a shadow, which is a learner that follows an etcd cluster
// and changes nothing in it. It compares the store's hash with etcd's, and keeps the verdict.
//
// etcd remembers the hashes of its last compactions, so a comparison with those costs it nothing.
// Any other hash makes an etcd member read its whole database, and delays its writes meanwhile. The
// monitor asks for such a hash only if nothing was compared for Options::corrupt_check_time.
//
// Invariants  I1 At most one voter is asked at a time, because a hash can delay its writes.
//             I2 A difference is final. The shadow keeps following, but compares no more. A later
//                compaction or snapshot could make the hashes equal again, and hide the finding.
// Threads     Tick() runs on the timer thread. verdict() is thread-safe.
// Errors      A comparison that fails leaves the verdict as it is, until that becomes "unknown".
// Sources     docs/migration/shadow.md.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "base/common/log_limit.h"
#include "base/common/mutex.h"
#include "member/context/context.h"
#include "member/repair/host.h"
#include "member/replication/host.h"
#include "proto/mainstay/status.pb.h"

namespace mainstay::member {

class ShadowMonitor {
 public:
  // Reads the record of earlier comparisons. `source` provides the state for the evidence.
  ShadowMonitor(const Context& context, RepairHost& host, ReplicationHost& source);

  // Starts the work that is due. Does not block.
  void Tick(MonoTime now);
  // Returns what the comparisons have shown so far.
  ShadowVerdict verdict() const;

 private:
  using KvHash = mvcc::ReadView::KvHash;

  // Runs a read barrier, and extends SharedState::in_sync_until if it succeeds. A Round is a
  // coroutine that always resumes on the timer thread (member/context/round.h).
  Round ConfirmSync(MonoTime now);
  // Gives leadership away, which a shadow can get only if someone has promoted it.
  Round Resign();
  Round Compare(MonoTime now);
  // Returns the hashes of the compactions that are ready to be compared, oldest first.
  std::vector<KvHash> NewCompactionHashes();
  // Returns the connected voters. The followers take turns at the front, and the leader is last,
  // because a hash on the leader would delay all writes.
  std::vector<MemberId> NextVoters();
  void RecordEqual(const KvHash& own);
  void RecordDifference(const KvHash& own, const std::vector<std::string>& theirs);
  // Writes the record, and after a difference also the evidence, which is a snapshot of the store.
  Round Save();
  Status WriteEvidence() const;

  const Context& c_;
  RepairHost& host_;
  ReplicationHost& source_;
  Gauge &verdict_gauge_, &equal_seconds_, &equal_revisions_;
  mutable Mutex mu_;
  ShadowVerdict record_ ABSL_GUARDED_BY(mu_);  // Its `state` is unset.
  Status loaded_;  // After an error, nothing is compared, because the file may hold a difference.
  bool unsaved_ = false;
  size_t turn_ = 0;
  uint64_t installs_ = 0;  // SharedState::installs at the last equal comparison.
  MonoTime next_comparison_{0}, next_full_hash_{0}, next_save_{0};
  LogLimit warnings_{std::chrono::minutes(1)};
  Round sync_, resignation_, comparison_, saving_;
};

}  // namespace mainstay::member
