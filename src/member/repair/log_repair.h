// LogRepair keeps a member from voting while its Raft log lacks entries that it has acknowledged.
// Such a vote could elect a leader that lacks committed writes.
//
// Role        It drives the log phase of RepairState, while the Raft core fetches the missing
//             entries (raft/recovery.cc). A loss is detected at startup (member/datadir/boot.cc),
//             from a leader's message (OnConflict()), or when a candidate knows this member from
//             before its data directory was emptied (Admit()).
// Threads     Tick() runs on the timer thread and Admit() on the peer thread. OnConflict() runs on
//             the raft thread. It may block on the disk, because the member is about to exit.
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
    WorkPool& pool;  // Must be closed before this object is destroyed.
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

  // Warns while the member waits for a leader, and removes the marker from the disk once the Raft
  // log is complete again.
  void Tick(MonoTime now);
  // Returns true if the Raft log has no entry from an elected leader. The member is then either new
  // or its data directory was emptied. It must not publish its client URLs yet, because published
  // URLs are what distinguishes the two cases.
  bool looks_new() const {
    return p_.last_term <= kBootstrapTerm && Term(p_.shared.applied_term.load()) <= kBootstrapTerm;
  }
  // Returns false if `message` must be dropped. A member that looks new drops the vote requests of
  // an established candidate until that candidate's member list confirms that this member has never
  // served.
  bool Admit(const raft::Message& message);
  // Returns the fatal error for a data loss that the Raft core detected, with instructions for the
  // operator.
  Status OnConflict(raft::Conflict conflict);

 private:
  // The term of the entries that bootstrap or restore writes. Elected leaders have higher terms.
  static constexpr Term kBootstrapTerm{1};

  void OnMembers(MemberId candidate, const StatusOr<transport::CallResponse>& result);
  void Begin(const std::string& fault);

  const Params p_;
  std::atomic<bool> querying_{false};
  // Candidates that confirmed that this member is new. Used only on the peer thread.
  std::set<MemberId> vouching_;
  std::atomic<bool> unmarking_{false};
  MonoTime next_warning_{0};  // Used only on the timer thread.
  Gauge& incomplete_;
};

}  // namespace mainstay::server
