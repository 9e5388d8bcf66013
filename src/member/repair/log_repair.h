// LogRepair keeps a member from voting while its Raft log lacks entries that it has acknowledged.
// Such a vote could elect a leader that lacks committed writes.
//
// Role        LogRepair advances RepairState::log(), while the Raft core fetches the missing
//             entries (raft/recovery.cc). Lost entries are detected in three ways: at startup
//             (member/datadir/boot.cc), from a leader's message (OnConflict()), or from a
//             candidate's member list, which can show that this member's data directory was emptied
//             (Admit()).
// Threads     Admit() runs on the peer thread, and OnConflict() on the raft thread. OnConflict() may
//             block on the disk, because the member is about to exit. Everything else runs on the
//             timer thread.
// Limits      At most one request for a candidate's member list is in flight.
#pragma once

#include <set>
#include <string>

#include "base/common/log_limit.h"
#include "base/common/mutex.h"
#include "base/common/status.h"
#include "member/context/context.h"
#include "member/repair/phase.h"
#include "raft/core.h"
#include "raft/output.h"

namespace mainstay::member {

class LogRepair {
 public:
  // `log` is the Raft log that startup recovered. `fault` says why it is incomplete, and is OK if
  // it is complete.
  LogRepair(const Context& context, const Status& fault, const raft::InitialState& log);

  // While the Raft log is incomplete and there is no leader, logs a periodic warning. Once the Raft
  // log is complete again, deletes the file that marks it as incomplete.
  void Tick(MonoTime now);
  // Returns true if this member's Raft log has no entry from an elected leader. The member is then
  // either new, or its data directory was emptied. The member must not publish its client URLs
  // while this is true. Admit() takes published URLs as proof that the member ran before, so a new
  // member would be mistaken for an emptied one.
  bool looks_new() const {
    return last_term_ <= kBootstrapTerm && Term(c_.shared.applied_term.load()) <= kBootstrapTerm;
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

  // The steps by which a member that looks new finds out whether it has lost its data.
  enum class Inquiry : uint8_t {
    kIdle,
    kAsking,   // The member is fetching a candidate's member list, or recording the result.
    kEmptied,  // The member has lost its data, so no other candidate needs to be asked.
  };

  Round AskCandidate(MemberId candidate);
  void EndInquiry(Inquiry outcome);
  Round RemoveMarker();
  void Begin(const std::string& fault);

  const Context& c_;
  const Term last_term_;  // The term of the last entry in the Raft log at startup.
  const bool incomplete_at_start_;
  Mutex mu_;
  Phase<Inquiry> inquiry_ ABSL_GUARDED_BY(mu_){Inquiry::kIdle};
  // The election candidates that this member may vote for although its Raft log is empty. Their
  // member lists show that this member is new and so has lost no data.
  std::set<MemberId> vouching_ ABSL_GUARDED_BY(mu_);
  Round asking_, unmarking_;
  LogLimit warnings_{std::chrono::seconds(10)};
  Gauge& incomplete_;
};

}  // namespace mainstay::member
