// LogRepair keeps a member from voting while its Raft log lacks entries that it has acknowledged.
// Such a vote could elect a leader that lacks committed writes.
//
// Role        LogRepair advances RepairState::log(), while the Raft core fetches the missing
//             entries (raft/recovery.cc). Lost entries are detected in three ways: at startup
//             (member/datadir/boot.cc), from a leader's message (OnConflict()), or from a
//             candidate's member list, which can show that this member's data directory was emptied
//             (Admit()).
// Threads     Tick() runs on the timer thread, Admit() on the peer thread, and OnConflict() on the
//             raft thread. OnConflict() may block on the disk, because the member is about to exit.
// Limits      At most one request for a candidate's member list is in flight.
#pragma once

#include <atomic>
#include <set>
#include <string>

#include "base/common/metrics.h"
#include "base/common/status.h"
#include "base/env/file_system.h"
#include "member/state/shared_state.h"
#include "member/transport/peers.h"
#include "raft/output.h"

namespace mainstay::server {

class LogRepair {
 public:
  struct Params {
    MetricRegistry& metrics;
    FileSystem& files;
    // Runs jobs that use this object. Close the pool before destroying this object.
    WorkPool& pool;
    SharedState& shared;
    transport::Peers* peers;  // Null if the member runs without a peer transport.
    MemberId self;
    std::string member_dir;
    // Why the Raft log was found incomplete at startup. Empty if it is complete.
    std::string fault;
    Term last_term;  // Term of the last entry in the Raft log at startup.
    bool force_vote = false;
  };
  explicit LogRepair(Params params);

  // While the Raft log is incomplete and there is no leader, logs a periodic warning. Once the Raft
  // log is complete again, deletes the file that marks it as incomplete.
  void Tick(MonoTime now);
  // Returns true if this member's Raft log has no entry from an elected leader. The member is then
  // either new, or its data directory was emptied. The member must not publish its client URLs
  // while this is true. Admit() takes published URLs as proof that the member ran before, so a new
  // member would be mistaken for an emptied one.
  bool looks_new() const {
    return p_.last_term <= kBootstrapTerm && Term(p_.shared.applied_term.load()) <= kBootstrapTerm;
  }
  // Returns false if `message` is a vote request that must be dropped. A member with an empty Raft
  // log (see looks_new()) is either new or has lost its data. After a data loss, its vote could
  // elect a leader that lacks committed writes. So the member first fetches the candidate's member
  // list. If that list has no client URLs for this member, the member never ran before and may
  // vote.
  bool Admit(const raft::Message& message);
  // Handles a loss of Raft entries that the Raft core has detected. Returns the fatal error to exit
  // with, which includes instructions for the operator.
  Status OnConflict(raft::Conflict conflict);

 private:
  // The term of the Raft entries that are written when a cluster is bootstrapped or restored.
  // Elected leaders have higher terms.
  static constexpr Term kBootstrapTerm{1};

  void OnMembers(MemberId candidate, const StatusOr<transport::CallResponse>& result);
  void Begin(const std::string& fault);

  const Params p_;
  std::atomic<bool> querying_{false};
  // The election candidates that this member may vote for although its Raft log is empty. Their
  // member lists show that this member is new and so has lost no data. Used only on the peer
  // transport's thread.
  std::set<MemberId> vouching_;
  std::atomic<bool> unmarking_{false};
  MonoTime next_warning_{0};  // Used only on the timer thread.
  Gauge& incomplete_;
};

}  // namespace mainstay::server
