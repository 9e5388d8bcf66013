// sampler.h explains the idea. member/control/readings.h defines each reading.
#include "member/replication/sampler.h"

#include <algorithm>
#include <string_view>
#include <utility>

namespace mainstay::member {

Span Sampler::Standstill::Observe(Span tick, bool awaited, uint64_t at) {
  return still = std::exchange(position, at) == at && awaited ? still + tick : Span(0);
}

const Readings& Sampler::Sample(ReplicationProgress& progress, MonoTime now) {
  r_.heartbeat = c_.options.heartbeat;
  r_.election_timeout = c_.options.election_timeout;
  r_.lasting_stall = c_.options.lasting_stall();
  r_.request_timeout = c_.options.request_timeout();
  r_.disk_unit = c_.options.disk_unit();
  r_.time += r_.heartbeat;
  r_.tick_delay = std::max(now - std::exchange(sampled_at_, now) - r_.heartbeat, Span(0));

  const bool leads = c_.core.role() == raft::Role::kLeader;
  // A leader's measurements belong to one leadership. The term shows a new one even if this member
  // has lost and won an election between two ticks.
  if (std::exchange(r_.term, c_.core.term()) != c_.core.term() || !leads) {
    r_.led_for = {};
    followers_.clear();
    timed_write_.reset();
  }
  r_.led_for += leads ? r_.heartbeat : Span(0);
  r_.leader = c_.core.leader();
  r_.seen_leader = progress.seen_leader;
  r_.transferee = c_.core.transferee();
  // A member cannot lead while its faulty store is being replaced, or while it has lost data or its
  // place. A handover to it would fail, so it must not be chosen for one.
  r_.under_repair = !c_.shared.repair.may_lead_and_apply() || c_.core.recovering();
  r_.commit = c_.core.commit_index();
  SampleReplication(progress);
  SampleDisk(progress, now);
  Refresh();  // It creates the entries of `followers_`, so the responses are noted after it.
  for (PeerReading& peer : r_.peers) {
    if (const auto found = followers_.find(peer.id);
        found != followers_.end() && progress.responded.contains(peer.id)) {
      found->second.responded_at = r_.time;
      peer.silence = {};
    }
  }
  progress.heard_leader = false;
  progress.responded.clear();
  return r_;
}

void Sampler::SampleReplication(const ReplicationProgress& progress) {
  const Span tick = r_.heartbeat;
  // The leader's commit index counts too. A follower that receives no entries has committed its
  // whole log, and would otherwise look idle.
  const Known known{std::max(progress.last, progress.leader_commit), progress.leader_commit};
  // A leader hears no leader, which must not count as silence. Silence has no position, hence 0.
  r_.leader_silence = leader_.Observe(tick, !progress.heard_leader && r_.led_for == Span(0), 0);
  r_.commit_still = commit_.Observe(tick, r_.commit < known.last_entry, r_.commit.value());
  r_.proposals_wait =
      proposals_.Observe(tick, progress.proposals_wait, progress.proposals_committed);
  r_.reads_wait = reads_.Observe(tick, progress.reads_wait, progress.reads_confirmed);
  // A commit index that creeps forward has no standstill, however far behind it is. So it is also
  // compared with what was known at earlier ticks, in two ways:
  //   - `commit_lag` counts while this member is behind what the leader had committed a whole
  //     window ago. The window is `lasting_stall` long, so the lag starts at that value. It is this
  //     member's own problem, and makes it unready so that its clients move to the others.
  //   - `commit_age` is the age of the oldest uncommitted entry, which overload raises on all
  //     members at once. At `lasting_stall`, JudgeHealth() would find them all degraded, and a slow
  //     cluster would have no ready member. The window and the `- 1` keep it below that.
  recent_.push_back(known);
  if (std::ssize(recent_) > r_.lasting_stall / tick) {
    const bool lags = r_.commit < recent_.front().leader_commit;
    r_.commit_lag = lags ? std::max(r_.commit_lag + tick, r_.lasting_stall) : Span(0);
    recent_.pop_front();
  }
  const auto oldest_unmet = std::ranges::find_if(
      recent_, [this](const Known& then) { return r_.commit < then.last_entry; });
  r_.commit_age =
      r_.commit < known.last_entry ? (recent_.end() - oldest_unmet - 1) * tick : Span(0);
}

void Sampler::SampleDisk(const ReplicationProgress& progress, MonoTime now) {
  const Span tick = r_.heartbeat;
  Health& health = c_.shared.health;
  // A stage is idle only while it has work and uses no processor time, as on a hung disk. Neither
  // an empty queue nor a long computation may look like a stall.
  r_.wal_idle = health.wal.Sample(c_.shared.wal_queue.size() > 0) * tick;
  r_.applier_idle = health.applier.Sample(c_.shared.apply_queue.size() > 0) * tick;
  r_.watches_idle = health.reads.Sample(health.queued_reads > 0) * tick;
  r_.installing = health.installing;
  r_.sync_wait = static_cast<int64_t>(c_.core.sync_wait_ticks()) * tick;
  const uint64_t applied = c_.shared.applied_index.load();
  r_.apply_wait = applier_.Observe(tick, applied < r_.commit.value(), applied);
  r_.wal_write = std::exchange(fastest_write_, std::nullopt);

  const DiskState& disk = c_.shared.disk;
  const DiskPlan plan = disk.plan.Get();
  r_.disk_exhausted = plan.exhausted;
  r_.disk_short = plan.short_of_space();
  r_.apply_waits_for_space = disk.apply_wanted.load() > 0;
  r_.rejecting_for = progress.rejecting_since == kNever
                         ? std::nullopt
                         : std::optional(now - progress.rejecting_since);
  r_.unapplied_cost = disk.logged.load() - disk.applied.load();
  r_.store_bytes = c_.shared.store_used_bytes.load();
}

const Readings& Sampler::Refresh() {
  r_.peers.clear();
  for (const raft::Voters* members : {&c_.conf_state.voters, &c_.conf_state.learners}) {
    for (const MemberId id : *members) {
      if (id != c_.self) {
        r_.peers.push_back({id, members == &c_.conf_state.voters, c_.peers.ActiveSince(id),
                            c_.peers.PathTo(id), c_.peers.ReportOf(id)});
      }
    }
  }
  if (c_.core.role() == raft::Role::kLeader) {
    SampleFollowers();
  }
  return r_;
}

void Sampler::SampleFollowers() {
  const raft::CoreStatus status = c_.core.GetStatus();
  // Forget the removed members, or their entries would stay for the rest of the term.
  std::erase_if(followers_, [this](const auto& follower) {
    return std::ranges::count(r_.peers, follower.first, &PeerReading::id) == 0;
  });
  for (const raft::PeerStatus& progress : status.peers) {
    const auto peer = std::ranges::find(r_.peers, progress.id, &PeerReading::id);
    if (peer == r_.peers.end()) {
      continue;
    }
    // A new follower's timer starts now, or it would look stuck since this member's startup.
    Follower& follower =
        followers_.try_emplace(peer->id, Follower{.moved_at = r_.time}).first->second;
    // A follower that has the whole log is idle, and not stuck.
    if (std::exchange(follower.match, progress.match) != progress.match ||
        progress.match == status.last.index) {
      follower.moved_at = r_.time;
    }
    // Under load, a healthy follower can be a little behind the commit index at every tick. Its lag
    // is therefore the time that it takes to reach a fixed goal.
    if (progress.match >= follower.goal) {
      follower.goal = status.commit;
      follower.goal_set_at = r_.time;
    }
    peer->recently_active = progress.recent_active;
    // Raft sends the snapshot only to a follower that responds, but one whose next entry is gone
    // needs it already.
    peer->needs_snapshot =
        progress.next <= status.compacted.index ||
        std::string_view(progress.state) == raft::ProgressStateName(raft::ProgressState::kSnapshot);
    peer->match = progress.match;
    peer->silence = follower.responded_at ? r_.time - *follower.responded_at : kNever;
    peer->match_still = r_.time - follower.moved_at;
    peer->lag = r_.time - follower.goal_set_at;
  }
}

void Sampler::OnWrite(uint64_t seq, Index last) {
  // One write at a time is enough to judge the disk, and keeps the cost independent of the load.
  if (!timed_write_) {
    timed_write_ = {seq, last, c_.clock.Now()};
  }
}

void Sampler::OnAnyWrite(uint64_t seq) {
  if (!unsynced_write_) {
    unsynced_write_ = {seq, c_.clock.Now()};
  }
}

void Sampler::FollowWrite(uint64_t persisted_seq) {
  if (unsynced_write_ && persisted_seq >= unsynced_write_->seq) {
    const Span took = c_.clock.Now() - std::exchange(unsynced_write_, std::nullopt)->started;
    wal_write_time_ = std::min(took, std::exchange(last_wal_write_time_, took));
  }
  if (!timed_write_) {
    return;
  }
  const MonoTime now = c_.clock.Now();
  TimedWrite& write = *timed_write_;
  if (c_.core.commit_index() >= write.last) {
    write.committed = std::min(write.committed, now);
  }
  if (persisted_seq >= write.seq) {
    // The commit time is capped at the own sync, because only a commit that comes first shows that
    // the followers' disks are faster.
    const WalWrite took{now - write.started, std::min(write.committed, now) - write.started};
    // A disk counts as slow only if consecutive writes are, so one fast write speaks for the tick.
    if (!fastest_write_ || took.own_sync < fastest_write_->own_sync) {
      fastest_write_ = took;
    }
    timed_write_.reset();
  }
}

}  // namespace mainstay::member
