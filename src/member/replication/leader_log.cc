#include "member/replication/leader_log.h"

#include <utility>

namespace mainstay::member {

void LeaderLog::Note(LeaderChangeCause cause, MonoTime now) {
  // The more direct observation wins. A follower that has seen the leader's process stop must not
  // replace that with the missing heartbeats that follow.
  if (cause >= cause_) {
    cause_ = cause;
    noted_ = now;
  }
}

void LeaderLog::OnLeaderAlive(MonoTime stale_before) {
  if (noted_ < stale_before) {
    cause_ = LeaderChangeCause::kUnknown;
  }
}

void LeaderLog::OnLeader(MemberId leader, bool is_self, Term term, WallTime time) {
  const LeaderChangeCause cause = std::exchange(cause_, LeaderChangeCause::kUnknown);
  const Term before = std::exchange(term_, term);
  // A term has only one leader, so in the same term this member has merely found it again.
  if (before == term || (before == Term(0) && !is_self)) {
    return;
  }
  MutexLock lock(mu_);
  if (changes_.size() == kChangesMax) {
    changes_.erase(changes_.begin());
  }
  changes_.push_back({time, term, leader, cause});
}

std::vector<LeaderLog::Change> LeaderLog::changes() const {
  MutexLock lock(mu_);
  return changes_;
}

}  // namespace mainstay::member
