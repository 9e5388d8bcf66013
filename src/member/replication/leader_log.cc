#include "member/replication/leader_log.h"

#include <utility>

namespace mainstay::member {

void LeaderLog::Note(LeaderChangeCause cause, MonoTime now) {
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

void LeaderLog::OnLeader(MemberId leader, Term term, WallTime time) {
  const LeaderChangeCause cause = std::exchange(cause_, LeaderChangeCause::kUnknown);
  MutexLock lock(mu_);
  if (!changes_.empty() && changes_.back().term == term) {
    return;
  }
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
