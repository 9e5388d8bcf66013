#include "member/server/health_monitor.h"

#include <algorithm>
#include <chrono>
#include <vector>

#include "base/common/log.h"

namespace mainstay::member {
namespace {

constexpr const char* kStageNames[] = {"wal", "replication", "applier", "reads"};
// A member counts as hung after a local stall of this many request timeouts.
constexpr int kHungRequestTimeouts = 3;
// Installing a snapshot may wait for other threads for this many election timeouts.
constexpr int kInstallGrace = 60;
// Each recurrence of a lasting stall adds kProbationStep election timeouts of probation, up to
// kProbationMax. The stalls are forgotten after kStallMemory election timeouts without one.
constexpr int kProbationStep = 10, kProbationMax = 30, kStallMemory = 45;

}  // namespace

HealthMonitor::HealthMonitor(const Context& context, std::string wal_dir)
    : c_(context),
      wal_dir_(std::move(wal_dir)),
      election_(c_.options.election_timeout / c_.options.heartbeat),
      lasting_(c_.options.lasting_stall() / c_.options.heartbeat) {
  for (size_t i = 0; i < kStages.size(); ++i) {
    stalled_seconds_[i] = &c_.metrics.AddGauge(
        "mainstay_stalled_seconds",
        "For how long a stage of this member has been stalled, or 0 if it makes progress.",
        {{"stage", kStageNames[i]}});
  }
}

bool HealthMonitor::TrySubmit(absl::AnyInvocable<void()> work) {
  ++queued_reads_;
  const bool taken = c_.pool.TrySubmit([this, read = std::move(work)]() mutable {
    const Activity::Scope working(c_.shared.health.reads);
    --queued_reads_;
    read();
  });
  queued_reads_ -= taken ? 0 : 1;
  return taken;
}

void HealthMonitor::Tick(const ReplicationProgress& progress, MonoTime now) {
  Health& health = c_.shared.health;
  const Ticks wal = health.wal.Sample(c_.shared.wal_queue.size() > 0);
  const Ticks grace = health.installing ? kInstallGrace * election_ : 0;
  const Ticks applier =
      std::max<Ticks>(0, health.applier.Sample(c_.shared.apply_queue.size() > 0) - grace);
  const Ticks reads = health.reads.Sample(queued_reads_ > 0);
  const Ticks log =
      std::max(leader_.Observe(!progress.hears_leader, 0),
               commit_.Observe(progress.commit < std::max(progress.last, progress.leader_commit),
                               progress.commit.value()));
  const Ticks replication = std::max(log, ReplicationDelay(progress));
  const Ticks longest = std::max(
      {Publish(Stage::kWal, wal, now), Publish(Stage::kApplier, applier, now),
       Publish(Stage::kWatches, reads, now), Publish(Stage::kReplication, replication, now)});
  // Having no leader is normal at startup.
  if (longest > 0 && progress.seen_leader) {
    wary_until_ = ticks_ + kProbationStep * election_;
  }
  // Half an election timeout is too short to count as a stall. Such a delay is a warning only
  // shortly after a stall, or while all links lose packets.
  const Ticks short_delay = election_ / 2;
  const bool stall_is_likely =
      replication > short_delay && (ticks_ < wary_until_ || AllLinksLossy());
  const bool stalls_recur = OnProbation(longest >= lasting_ && progress.seen_leader);
  // Over lossy links the leader's commit index arrives late too, so the real lag is greater than
  // the measured one. A member that still hears its leader then treats the stall as a lasting one.
  const bool lags_on_lossy_links =
      health.Stalled(Stage::kReplication) && leader_.ticks <= short_delay && AllLinksLossy();
  const bool writes_are_stuck = std::max({wal, applier, log}) >= lasting_;
  if (writes_are_stuck) {
    health.set_condition(Condition::kBlocked);
  } else if (longest >= lasting_ || lags_on_lossy_links) {
    health.set_condition(Condition::kDegraded);
  } else if (longest > 0 || stalls_recur || stall_is_likely) {
    health.set_condition(Condition::kSuspect);
  } else {
    health.set_condition(Condition::kHealthy);
  }
  hung_ = std::max({wal, applier, reads}) * c_.options.heartbeat >=
          kHungRequestTimeouts * c_.options.request_timeout();
  // Reconnecting is expensive, so clients are asked to do it at most once per election timeout.
  if (ticks_++ % election_ == 0 && std::exchange(was_serving_, serving()) && !was_serving_) {
    MS_LOG(kWarn, "this member cannot serve requests; directing its clients to other members")
        .Bool("has-leader", c_.shared.leadership.has_leader())
        .Str("stall", stall())
        .Bool("disk-full", c_.shared.disk.full.load())
        .Bool("store-faulty", !c_.shared.repair.store_ok());
    if (not_serving_) {
      not_serving_();
    }
  }
}

HealthMonitor::Ticks HealthMonitor::ReplicationDelay(const ReplicationProgress& progress) {
  recent_.push_back(progress);
  if (std::ssize(recent_) > lasting_) {
    const bool lags = progress.commit < recent_.front().leader_commit;
    lagging_ = lags ? std::max(lagging_ + 1, lasting_) : 0;
    recent_.pop_front();
  }
  // The age of the oldest uncommitted entry stays below `lasting_`, so a cluster in which all
  // commits are slow remains ready.
  const auto unmet = [&progress](const ReplicationProgress& then) {
    return progress.commit < std::max(then.last, then.leader_commit);
  };
  const Ticks age = unmet(progress) ? recent_.end() - std::ranges::find_if(recent_, unmet) - 1 : 0;
  return std::max({lagging_, age, reads_.Observe(progress.reads_wait, progress.reads_confirmed),
                   proposals_.Observe(progress.proposals_wait, progress.proposals_committed)});
}

HealthMonitor::Ticks HealthMonitor::Publish(Stage stage, Ticks ticks, MonoTime now) {
  // Replication gets enough time for an ordinary election.
  const bool stalled = ticks >= (stage == Stage::kReplication ? election_ * 3 / 2 : election_);
  const std::chrono::nanoseconds span = (stalled ? ticks : 0) * c_.options.heartbeat;
  const auto i = static_cast<size_t>(stage);
  if (const bool was_stalled = c_.shared.health.Stalled(stage); stalled && !was_stalled) {
    MS_LOG(kWarn, "this member makes no progress")
        .Str("stage", kStageNames[i])
        .Str("stall", Describe(stage));
  } else if (was_stalled && !stalled) {
    MS_LOG(kInfo, "this member makes progress again").Str("stage", kStageNames[i]);
  }
  c_.shared.health.Set(stage, stalled ? now - span : kNever);
  stalled_seconds_[i]->Set(std::chrono::duration<double>(span).count());
  return stalled ? ticks : 0;
}

bool HealthMonitor::AllLinksLossy() const {
  const std::vector<MemberId> others = c_.Others();
  return !others.empty() &&
         std::ranges::all_of(others, [this](MemberId id) { return c_.peers.PathTo(id).lossy; });
}

bool HealthMonitor::OnProbation(bool lasting) {
  if (since_stall_ > kStallMemory * election_) {
    recent_stalls_ = 0;
  }
  recent_stalls_ += lasting && since_stall_ > 0 ? 1 : 0;
  since_stall_ = lasting ? 0 : since_stall_ + 1;
  return since_stall_ < std::min((recent_stalls_ - 1) * kProbationStep, kProbationMax) * election_;
}

bool HealthMonitor::serving() const {
  return !c_.shared.fatal.raised() && !c_.shared.disk.full.load() && c_.shared.repair.store_ok() &&
         c_.shared.health.condition() < Condition::kDegraded;
}

std::string HealthMonitor::Describe(Stage stage) const {
  switch (stage) {
    case Stage::kWal:
      return "has a stalled WAL: check the disk of " + wal_dir_;
    case Stage::kApplier:
      return "has a stalled applier: check the disk of " + c_.member_dir;
    case Stage::kWatches:
      return "has stalled reads and watches: check the disk of " + c_.member_dir;
    case Stage::kReplication:
      break;
  }
  return c_.shared.leadership.has_leader()
             ? "has stalled replication: check the other members, the network and its MTU"
             : "has no leader";
}

std::string HealthMonitor::stall() const {
  // A local stall comes first, because it can be the cause of stalled replication.
  for (const Stage stage : {Stage::kWal, Stage::kApplier, Stage::kWatches, Stage::kReplication}) {
    if (c_.shared.health.Stalled(stage)) {
      return Describe(stage);
    }
  }
  return {};
}

}  // namespace mainstay::member
