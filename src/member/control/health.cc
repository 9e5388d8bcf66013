// health.h explains the idea and the invariants.
#include "member/control/health.h"

#include <algorithm>
#include <utility>

#include "base/common/check.h"

namespace mainstay::member {
namespace {

// A member counts as hung after a local stall of this many request timeouts. By then, its clients
// have given up more than once. A lower value would restart members whose disks would have
// recovered, and a higher one would leave a hung member in place for longer.
constexpr int kHungRequestTimeouts = 3;

// The following times are in election timeouts.
// Installing a snapshot may wait this long for other threads. The applier uses no processor time
// meanwhile, and would otherwise look stalled, and soon hung.
constexpr int kInstallGrace = 60;
// A stall often returns. For this long after one, a short delay is taken as its return, so that
// clients do not wait for the full threshold again.
constexpr int kWaryFor = 10;
// If a disk hangs every few seconds, clients would return between the stalls and be caught by each
// of them. So after a lasting stall has recurred, the member stays suspect for a "probation". Each
// recurrence adds kProbationStep, up to kProbationMax. Longer times protect clients from rarer
// stalls, but keep them away from a member that has recovered.
constexpr int kProbationStep = 10, kProbationMax = 30;
// The stalls are forgotten after this long without one. It exceeds kProbationMax, so that a stall
// soon after the longest probation still counts as a recurrence.
constexpr int kStallMemory = 45;

Span StallIfAtLeast(Span threshold, Span wait) {
  return wait >= threshold ? wait : Span(0);
}

// Counts the lasting stalls, and returns true during a probation. `lasting` is true if a lasting
// stall is going on, and `is_local` if a stage that uses the disk is stalled. The first one causes
// no probation, because a single stall is no pattern.
bool OnProbation(HealthHistory& history, const Readings& r, bool lasting, bool is_local) {
  if (history.lasting_stall_at < r.time - kStallMemory * r.election_timeout) {
    history.local_stalls = history.replication_stalls = 0;
  }
  // I4: Suppose that A, B and C lose their quorum twice. If that counted, all three would go on
  // refusing clients after they have recovered. An outage of the cluster ends with an election,
  // whereas the leader stays in its term while only this member's links fail.
  if (std::exchange(history.term, r.term) != r.term) {
    history.replication_stalls = 0;
  }
  if (lasting) {
    // One stall lasts for many ticks. Counting each of them would make it its own recurrence.
    const bool continues = history.lasting_stall_at == r.time - r.heartbeat;
    (is_local ? history.local_stalls : history.replication_stalls) += continues ? 0 : 1;
    history.lasting_stall_at = r.time;
  }
  const int recurrences = history.local_stalls + history.replication_stalls - 1;
  const int probation = std::min(recurrences * kProbationStep, kProbationMax);
  return history.lasting_stall_at > r.time - probation * r.election_timeout;
}

}  // namespace

HealthVerdict JudgeHealth(HealthHistory& history, const Readings& r, bool all_links_lossy) {
  MS_CHECK(r.commit_age < r.lasting_stall);  // I2
  const Span timeout = r.election_timeout;
  const Span applier = r.applier_idle - (r.installing ? kInstallGrace * timeout : Span(0));
  // While the member hears no leader or its commit index stands still, no write completes. The
  // other delays let some requests through: commits are slow (`commit_age`), this member is far
  // behind the leader (`commit_lag`), or only its proposals or its read index requests get lost.
  const Span log = std::max(r.leader_silence, r.commit_still);
  const Span replication =
      std::max({log, r.commit_age, r.commit_lag, r.proposals_wait, r.reads_wait});

  HealthVerdict verdict;
  // The order is that of kStages. A local stage is "idle" while it has work but uses no processor
  // time, so a long delete is no stall. Its threshold is the time after which Raft would give up on
  // a silent leader. A shorter one would send clients away at every slow sync. Replication gets
  // half a timeout more, or every ordinary election would make all members suspect.
  verdict.stalls = {StallIfAtLeast(timeout, r.wal_idle),
                    StallIfAtLeast(timeout * 3 / 2, replication), StallIfAtLeast(timeout, applier),
                    StallIfAtLeast(timeout, r.watches_idle)};
  // Stalled replication does not count. A restart cannot cure it, and a cluster that has lost its
  // quorum would keep restarting its remaining members.
  const Span local = std::max({r.wal_idle, applier, r.watches_idle});
  verdict.hung = local >= kHungRequestTimeouts * r.request_timeout;
  const Span longest = std::ranges::max(verdict.stalls);
  // Having no leader is normal at startup, and says nothing about stalls to come. Without the two
  // tests of `seen_leader`, a slow start would make the member wary and count toward a probation.
  if (longest > Span(0) && r.seen_leader) {
    history.wary_until = r.time + kWaryFor * timeout;
  }
  const bool lasting = longest >= r.lasting_stall && r.seen_leader;
  const bool on_probation = OnProbation(history, r, lasting, /*is_local=*/local >= timeout);
  // This delay is too short to count as a stall, and healthy members see it under load. It is a
  // warning only shortly after a stall, or while all links lose packets, because it is then
  // probably the start of a stall.
  const Span short_delay = timeout / 2;
  const bool stall_is_likely =
      replication > short_delay && (r.time < history.wary_until || all_links_lossy);
  // Over lossy links the leader's commit index arrives late too, so the real lag is greater than
  // the measured one. A member that still hears its leader then treats the stall as a lasting one.
  // A member that hears no leader may be in an ordinary election, which must not make it unready.
  const bool lags_on_lossy_links = verdict.stall(Stage::kReplication) > Span(0) &&
                                   r.leader_silence <= short_delay && all_links_lossy;

  // Every write needs the WAL, a commit and the applier, so a lasting stall in them blocks all.
  if (std::max({r.wal_idle, applier, log}) >= r.lasting_stall) {
    verdict.condition = Condition::kBlocked;
  } else if (longest >= r.lasting_stall || lags_on_lossy_links) {
    verdict.condition = Condition::kDegraded;
  } else if (longest > Span(0) || on_probation || stall_is_likely) {
    verdict.condition = Condition::kSuspect;
  }
  MS_CHECK(verdict.condition < Condition::kDegraded || longest > Span(0));  // I3
  return verdict;
}

}  // namespace mainstay::member
