// server::Leadership: who leads, as far as this member knows, and how far that can be trusted.
//
// Threads  RaftDriver writes, on "raft". Any thread reads; each answer is an atomic load or two.
#pragma once

#include <atomic>
#include <chrono>

#include "base/common/types.h"
#include "base/env/clock.h"

namespace mainstay::server {

class Leadership {
 public:
  // `leader` is 0 if none is known.
  void Set(MemberId leader, Term term, bool leads, MonoTime now) {
    sole_voter_from_ = Index(0);
    term_ = term;
    if (leader == MemberId(0) && (has_leader() || leaderless_since_.load() == kNever)) {
      leaderless_since_ = now;
    }
    leader_ = leader;
    leads_ = leads;
  }
  void OnTick(MonoTime now, std::chrono::nanoseconds heartbeat) {
    ticking_until_ = now + kTicksLateMax * heartbeat;
  }
  // The process was paused. If it was deposed meanwhile, it finds out by `time` at the latest.
  void DoubtUntil(MonoTime time) { doubt_until_ = time; }
  void SetSoleVoterFrom(Index index) { sole_voter_from_ = index; }

  MemberId leader() const { return leader_; }
  bool has_leader() const { return leader() != MemberId(0); }
  bool leads() const { return leads_; }
  Term term() const { return term_; }
  // 0, or: this member is the sole voter and leads, and a view at or after this index shows every
  // acknowledged write.
  Index sole_voter_from() const { return sole_voter_from_; }
  std::chrono::nanoseconds LeaderlessFor(MonoTime now) const {
    return has_leader() ? std::chrono::nanoseconds(0) : now - leaderless_since_.load();
  }
  // False while "raft" is so late that these facts may be out of date.
  bool Ticking(MonoTime now) const { return now <= ticking_until_.load(); }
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
