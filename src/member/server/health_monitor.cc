// This file publishes verdicts. member/control/health.h explains how they are reached.
#include "member/server/health_monitor.h"

#include "base/common/log.h"

namespace mainstay::member {
namespace {

// These names are in the order of kStages. Stage::kWatches covers reads and watches.
constexpr const char* kStageNames[] = {"wal", "replication", "applier", "reads"};

}  // namespace

HealthMonitor::HealthMonitor(const Context& context, std::string wal_dir)
    : c_(context), wal_dir_(std::move(wal_dir)) {
  for (size_t i = 0; i < kStages.size(); ++i) {
    stalled_seconds_[i] = &c_.metrics.AddGauge(
        "mainstay_stalled_seconds",
        "For how long a stage of this member has been stalled, or 0 if it makes progress.",
        {{"stage", kStageNames[i]}});
  }
}

bool HealthMonitor::TrySubmit(absl::AnyInvocable<void()> work) {
  // The job counts as queued before it is submitted, and as working before it stops being queued.
  // There is thus no moment in which a job that hangs would be invisible.
  ++c_.shared.health.queued_reads;
  const bool taken = c_.pool.TrySubmit([this, read = std::move(work)]() mutable {
    const Activity::Scope working(c_.shared.health.reads);
    --c_.shared.health.queued_reads;
    read();
  });
  c_.shared.health.queued_reads -= taken ? 0 : 1;
  return taken;
}

void HealthMonitor::Publish(const HealthVerdict& verdict) {
  Health& health = c_.shared.health;
  const MonoTime now = c_.clock.Now();
  for (size_t i = 0; i < kStages.size(); ++i) {
    const Stage stage = kStages[i];
    const bool stalled = verdict.stall(stage) > Span(0);
    const bool begins = stalled && !health.Stalled(stage);
    if (begins && stage == Stage::kReplication && !c_.shared.leadership.has_leader()) {
      // An ordinary election can take this long. If it takes longer, the warning below follows.
      MS_LOG(kInfo, "this member is waiting for a leader");
    } else if (begins) {
      MS_LOG(kWarn, "this member makes no progress")
          .Str("stage", kStageNames[i])
          .Str("stall", Describe(stage));
    } else if (!stalled && health.Stalled(stage)) {
      MS_LOG(kInfo, "this member makes progress again").Str("stage", kStageNames[i]);
    }
    health.Set(stage, stalled ? now - verdict.stall(stage) : kNever);
    stalled_seconds_[i]->Set(Seconds(verdict.stall(stage)));
  }
  health.set_condition(verdict.condition);
  hung_ = verdict.hung;
  // Reconnecting is expensive, so clients are asked to do it at most once per election timeout.
  if (now < next_serving_check_) {
    return;
  }
  next_serving_check_ = now + c_.options.election_timeout;
  // Clients are sent away only when serving ends, and not again at every check while that lasts.
  if (std::exchange(was_serving_, serving()) && !was_serving_) {
    MS_LOG(kWarn, "this member cannot serve requests; directing its clients to other members")
        .Bool("has-leader", c_.shared.leadership.has_leader())
        .Str("stall", stall())
        .Bool("disk-full", c_.shared.disk.verdict.Get().full)
        .Bool("store-faulty", !c_.shared.repair.store_ok());
    if (not_serving_) {
      not_serving_();
    }
  }
}

bool HealthMonitor::serving() const {
  const bool can_apply = !c_.shared.fatal.raised() && !c_.shared.disk.verdict.Get().full &&
                         c_.shared.repair.store_ok();
  // A member is suspect when a stall has just begun or keeps returning, and degraded once a stall
  // has lasted for Options::lasting_stall(), or if it lags while all its links lose packets. A
  // suspect member still serves. Otherwise one short stall could make all members unready.
  return can_apply && c_.shared.health.condition() < Condition::kDegraded;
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
