// LeaderPolicy decides when this member gives up leadership, who succeeds it, and how eagerly it
// campaigns. A leader leaves only for a follower that is clearly better, so nothing moves when all
// members have the same trouble.
//
// Threads     The class is not thread-safe. It runs on the raft thread.
// Sources     docs/internals/leader-placement.md has the rules. Decisions D109 and D154.
#pragma once

#include <chrono>
#include <cstdint>
#include <deque>
#include <map>
#include <optional>
#include <vector>

#include "absl/functional/function_ref.h"

#include "base/common/backoff.h"
#include "base/common/metrics.h"
#include "member/replication/driver_context.h"
#include "member/replication/fitness.h"
#include "member/replication/slow_disk.h"

namespace mainstay::member {

class LeaderPolicy {
 public:
  struct Decision {
    LeaderChangeCause cause;
    MemberId successor;
  };

  LeaderPolicy(DriverContext& context, MetricRegistry& metrics);

  // Measures this member's fitness. `rejecting` is true if it has no space for the leader's entries.
  void Tick(MonoTime now, bool rejecting);
  // Returns the transfer that the caller must start, if any. May also make the Raft core abdicate.
  // Call it in each round of the driver, after the core has received its input.
  std::optional<Decision> Run(uint64_t persisted_seq);
  // Returns the connected voter that would lead best, or kNoMember if there is none.
  MemberId BestSuccessor();

  // Reads the policy's fields of an incoming message, and sets those of outgoing messages.
  void OnMessage(const raft::Message& message);
  void Annotate(std::vector<raft::Message>& messages);
  // Reports that the leader has queued WAL write number `seq`, whose last entry is `last`.
  void OnWrite(uint64_t seq, Index last) { slow_disk_.OnWrite(seq, last, c_.clock.Now()); }
  // Reports that a leadership transfer has begun.
  void OnLeaving(LeaderChangeCause cause);
  // Reports that this member has stopped leading although it has seen no higher term.
  void OnSteppedDown();
  // Reports that the role, the term or the leader has changed.
  void OnRoleChange();
  // Returns true if this member is handing over because of a fault that holds up clients.
  bool leaving_urgently() const;

 private:
  // The leader counts time in ticks, so that it does not blame others for its own pause.
  using Span = std::chrono::nanoseconds;
  // What the leader knows about another voter. The times are values of `led_for_`.
  struct Follower {
    Fitness fitness{};
    std::optional<Span> heard_at{};
    bool connected = false;
    bool needs_snapshot = false;
    bool low_priority = false;  // Another follower is clearly better placed.
    Index match{};
    Span moved_at{0};  // When `match` last rose or covered the whole log.
    // The commit index at the time when `match` reached the previous goal.
    Index goal{};
    Span goal_set_at{0};
  };
  struct Rule {
    LeaderChangeCause cause;
    Span patience;  // How long the cause must last.
    Backoff* pause;
    Counter* handovers;
    Span lasted{0};
  };

  void TrackFollowers();
  std::optional<Decision> Decide();
  void Record(const Rule& rule, MemberId successor, MonoTime now);
  // Returns the member that should take over because of `cause`, or kNoMember.
  MemberId SuccessorFor(LeaderChangeCause cause, MonoTime now) const;
  MemberId SuccessorForStall(Span stall) const;
  MemberId SuccessorForCommit() const;
  MemberId SuccessorForPlacement(LeaderChangeCause cause) const;
  // Returns the best of the followers that are `eligible`, or kNoMember.
  MemberId Best(absl::FunctionRef<bool(const Follower&)> eligible) const;
  bool Responds(const Follower& follower) const;
  bool Lags(const Follower& follower) const;
  bool Ready(const Follower& follower) const;
  bool Slow(const Fitness& fitness) const;
  bool Farther(const Fitness& a, const Fitness& b) const;
  // Returns true if an entry has been uncommitted for an election timeout.
  bool CommitsLate() const { return commit_ < log_ends_.front(); }
  bool OthersHaveQuorum() const;

  DriverContext& c_;
  const Span tick_;
  const Span timeout_;  // The election timeout.
  Counter& slow_disk_handovers_;
  Backoff stall_pause_, space_pause_, placement_pause_;
  std::vector<Rule> rules_;  // The most serious cause comes first.

  FitnessMeter meter_{c_};
  Fitness own_;
  bool low_priority_ = false;  // What the last leader said about this member.
  MonoTime suspect_until_ = MonoTime::min();
  MonoTime campaign_late_until_ = MonoTime::min();
  // The term for which an operator chose this member, and its fitness at that time.
  Term chosen_term_;
  Fitness chosen_with_;

  // ---- The state of the current or the last leadership
  bool ticked_ = false;
  Span led_for_{0};
  std::map<MemberId, Follower> followers_;
  Index commit_;
  Span commit_moved_at_{0};
  // The end of the log at each tick of the last election timeout, and at the tick before.
  std::deque<Index> log_ends_;
  Index log_end_;
  SlowDiskDetector slow_disk_;
  std::optional<SlowDiskDetector::Finding> slow_write_;  // The latest one since the last tick.
  LeaderChangeCause leaving_ = LeaderChangeCause::kUnknown;
  Span leaving_since_{0};
  raft::Message abdication_;  // The kTimeoutNow with which this member stepped down.
};

}  // namespace mainstay::member
