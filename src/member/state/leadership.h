// Leadership publishes this member's view of the current leader and term to other threads, and
// reports whether that view may be out of date.
//
// Threads     RaftDriver calls the setters on the raft thread. Any thread may call the getters,
//             which take no lock.
#pragma once

#include <atomic>
#include <chrono>

#include "base/common/types.h"
#include "base/env/clock.h"

namespace mainstay::server {

class Leadership {
 public:
  // Records a change of leader, term or role. `leader` is 0 if no leader is known, and `leads` is
  // true if this member is the leader.
  void Set(MemberId leader, Term term, bool leads, MonoTime now) {
    sole_voter_from_ = Index(0);
    term_ = term;
    if (leader == MemberId(0) && (has_leader() || leaderless_since_.load() == kNever)) {
      leaderless_since_ = now;
    }
    leader_ = leader;
    leads_ = leads;
  }
  // Records that the raft thread processed a tick at `now`.
  void OnTick(MonoTime now, std::chrono::nanoseconds heartbeat) {
    ticking_until_ = now + kTicksLateMax * heartbeat;
  }
  // Makes InDoubt() return true until `time`. Called after the process was paused. If another
  // leader was elected during the pause, this member finds out by `time` at the latest.
  void DoubtUntil(MonoTime time) { doubt_until_ = time; }
  void SetSoleVoterFrom(Index index) { sole_voter_from_ = index; }

  MemberId leader() const { return leader_; }
  bool has_leader() const { return leader() != MemberId(0); }
  bool leads() const { return leads_; }
  Term term() const { return term_; }
  // Returns a nonzero index only while this member is the leader and the only voter. Once that
  // index is applied, the store shows every acknowledged write, so reads need no ReadIndex round.
  Index sole_voter_from() const { return sole_voter_from_; }
  // Returns how long no leader has been known, or 0 if there is a leader.
  std::chrono::nanoseconds LeaderlessFor(MonoTime now) const {
    return has_leader() ? std::chrono::nanoseconds(0) : now - leaderless_since_.load();
  }
  // Returns false if the raft thread has missed so many ticks that this view may be out of date.
  bool Ticking(MonoTime now) const { return now <= ticking_until_.load(); }
  // Returns true if this view may be out of date because the raft thread is or recently was
  // stalled.
  bool InDoubt(MonoTime now) const { return !Ticking(now) || now < doubt_until_.load(); }

 private:
  static constexpr int kTicksLateMax = 3;

  std::atomic<MemberId> leader_;
  std::atomic<Term> term_;
  std::atomic<bool> leads_ = false;
  std::atomic<Index> sole_voter_from_;
  std::atomic<MonoTime> leaderless_since_ = kNever;
  std::atomic<MonoTime> ticking_until_;
  std::atomic<MonoTime> doubt_until_;
};

}  // namespace mainstay::server
