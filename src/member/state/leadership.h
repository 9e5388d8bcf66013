// Leadership publishes this member's view of the current leader and term to other threads, and
// reports whether that view may be out of date.
//
// A leader renews leases from its memory, without asking a quorum. Let the leader A be paused or
// cut off, and let B be elected and revoke a lease. If A still trusted its view, it would tell the
// client that this lease is renewed. So A first confirms its leadership while it is InDoubt().
//
// Threads     RaftDriver calls the setters on the raft thread. Any thread may call the getters,
//             which take no lock.
#pragma once

#include <atomic>
#include <chrono>

#include "base/common/types.h"
#include "base/env/clock.h"

namespace mainstay::member {

class Leadership {
 public:
  // How long a leader relies on its last contact with a quorum. A new Mainstay leader extends all
  // leases by at least this time, so a renewal by its predecessor within that time is still
  // honored. An etcd successor extends them by its election timeout, which is as long by default
  // but can be set lower. The time depends on no flag, because the flags of the members can differ.
  // A longer time would delay expiry after an election, and a shorter one would make more renewals
  // wait for a quorum.
  static constexpr std::chrono::nanoseconds kSilenceMax = std::chrono::seconds(1);

  // Records a change of leader, term or role. `leader` is 0 if no leader is known, and `leads` is
  // true if this member is the leader.
  void Set(MemberId leader, Term term, bool leads, MonoTime now) {
    // This comes first, so that no reader skips ReadIndex on the strength of an earlier term.
    sole_voter_from_ = Index(0);
    term_ = term;
    // A failed election does not restart the time, or a long outage would always look short.
    if (leader == MemberId(0) && (has_leader() || leaderless_since_.load() == kNever)) {
      leaderless_since_ = now;
    }
    leader_ = leader;
    leads_ = leads;
  }
  // Records that the raft thread processed a tick at `now`. Ticking() then returns true for the
  // next kTicksLateMax heartbeat intervals.
  void OnTick(MonoTime now, std::chrono::nanoseconds heartbeat) {
    ticking_until_ = now + kTicksLateMax * heartbeat;
  }
  // Makes InDoubt() return true until `time`. RaftDriver calls this after the process was paused,
  // because another leader may have been elected during the pause. By `time`, this member will have
  // learned of any such election.
  void DoubtUntil(MonoTime time) { doubt_until_ = time; }
  // Records that a quorum has responded to this leader at or after `time`.
  void OnQuorumHeard(MonoTime time) { quorum_heard_ = time; }
  // Sets the value that sole_voter_from() returns.
  void SetSoleVoterFrom(Index index) { sole_voter_from_ = index; }

  MemberId leader() const { return leader_; }
  bool has_leader() const { return leader() != MemberId(0); }
  bool leads() const { return leads_; }
  Term term() const { return term_; }
  // Returns the applied index from which linearizable reads may skip the ReadIndex protocol, or 0
  // if they may not skip it. The result is nonzero only if this member is the leader and the only
  // voter. It is then the index of an entry committed in the current term. Once that entry is
  // applied, the store contains every acknowledged write.
  Index sole_voter_from() const { return sole_voter_from_; }
  // Returns how long no leader has been known, or 0 if there is a leader.
  std::chrono::nanoseconds LeaderlessFor(MonoTime now) const {
    return has_leader() ? std::chrono::nanoseconds(0) : now - leaderless_since_.load();
  }
  // Returns true if the raft thread has processed a tick recently. Otherwise the thread is stalled,
  // and leader() and term() may be out of date.
  bool Ticking(MonoTime now) const { return now <= ticking_until_.load(); }
  // Returns true if the raft thread is or was recently stalled, so that it may have missed an
  // election.
  bool WasStalled(MonoTime now) const { return !Ticking(now) || now < doubt_until_.load(); }
  // Returns true if this leader may have been replaced, because it was stalled or because no quorum
  // has responded for kSilenceMax.
  bool InDoubt(MonoTime now) const {
    return WasStalled(now) || now - kSilenceMax > quorum_heard_.load();
  }

 private:
  // A tick can be late on a busy host, which should not count as a stall. Three heartbeats are
  // still well below the default election timeout of ten.
  static constexpr int kTicksLateMax = 3;

  std::atomic<MemberId> leader_;
  std::atomic<Term> term_;
  std::atomic<bool> leads_ = false;
  std::atomic<Index> sole_voter_from_;
  std::atomic<MonoTime> leaderless_since_ = kNever;
  std::atomic<MonoTime> ticking_until_;
  std::atomic<MonoTime> doubt_until_;
  std::atomic<MonoTime> quorum_heard_;
};

}  // namespace mainstay::member
