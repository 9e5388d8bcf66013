// LeaderLog remembers the last leader changes that this member has seen, and why they happened.
//
// Raft does not tell a member why a leadership ended. Each member records the best evidence that it
// has seen itself. `mainstayctl status` shows the most certain reason that any member gives.
//
// Threads     changes() is thread-safe. The other methods run on the raft thread.
// Limits      The log keeps 10 changes in memory, and is empty after a restart. That is a round
//             choice, which shows a flapping leader and keeps the status short.
#pragma once

#include <vector>

#include "base/common/mutex.h"
#include "base/common/types.h"
#include "base/env/clock.h"
#include "member/control/leader_change_cause.h"

namespace mainstay::member {

class LeaderLog {
 public:
  static constexpr size_t kChangesMax = 10;
  struct Change {
    WallTime time;
    Term term;
    MemberId leader;
    LeaderChangeCause cause;
  };

  // Records evidence of why the current leadership is about to end, or has just ended.
  void Note(LeaderChangeCause cause, MonoTime now);
  // Reports that a leader is known. Evidence from before `stale_before` is forgotten, because the
  // leadership has outlasted it. It would otherwise be shown as the cause of a much later change.
  void OnLeaderAlive(MonoTime stale_before);
  // Records that `leader` leads in `term`, unless that term has had a leader before. The first
  // leader after a start counts only if it `is_self`. Another one may have been elected long ago, and
  // the restart of a follower would then look like an election.
  void OnLeader(MemberId leader, bool is_self, Term term, WallTime time);
  // Returns the recorded changes, oldest first.
  std::vector<Change> changes() const;

 private:
  LeaderChangeCause cause_ = LeaderChangeCause::kUnknown;
  MonoTime noted_{0};
  Term term_{0};  // The term of the last known leader.
  mutable Mutex mu_;
  std::vector<Change> changes_ ABSL_GUARDED_BY(mu_);
};

}  // namespace mainstay::member
