// server::LogRepair: keeps a member from voting while its log lacks entries that it acknowledged.
//
// Role     Drives the log's half of RepairState; the core fetches the entries (raft/recovery.cc).
//          A loss shows at the start (member/datadir/boot.cc), by a leader's message (OnConflict), or
//          because a candidate knows this member from before its directory was emptied (Admit).
// Threads  Tick(): "timer". Admit(): "peer". OnConflict(): "raft"; it waits for the disk, since the
//          member ends.
// Limits   One question to a candidate at a time.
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
    WorkPool& pool;  // must drop its jobs before this object goes
    SharedState& shared;
    transport::Peers* peers;  // null: this member is alone
    MemberId self;
    std::string member_dir;
    std::string fault;  // found at the start; empty: none
    Term last_term;     // of the log at the start
    bool force_vote = false;
  };
  explicit LogRepair(Params params);

  void Tick(MonoTime now);
  // No elected leader has written to the log: the member is new, or it was emptied. It must not
  // publish itself yet, so that the two can be told apart.
  bool looks_new() const {
    return p_.last_term <= kFoundingTerm && Term(p_.shared.applied_term.load()) <= kFoundingTerm;
  }
  // False: drop the message. A member that looks new votes for a candidate with a history only when
  // that candidate has said that the member never served.
  bool Admit(const raft::Message& message);
  // What the operator has to know and do.
  Status OnConflict(raft::Conflict conflict);

 private:
  // Its entries are written by a first start or a restore, not by a leader.
  static constexpr Term kFoundingTerm{1};

  void OnMembers(MemberId candidate, const StatusOr<transport::CallResponse>& answer);
  void Begin(const std::string& fault);

  const Params p_;
  std::atomic<bool> asking_{false};
  std::set<MemberId> vouching_;  // candidates that have answered; "peer"; bounded by the links
  std::atomic<bool> unmarking_{false};
  MonoTime next_warning_{0};  // "timer"
  Gauge& incomplete_;
};

}  // namespace mainstay::server
