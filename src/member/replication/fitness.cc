#include "member/replication/fitness.h"

#include <algorithm>
#include <array>
#include <utility>
#include <vector>

namespace mainstay::member {
namespace {

// The flags of a report, from the lowest bit up.
constexpr std::array kFitnessFlags{&Fitness::known,      &Fitness::unfit,   &Fitness::suspect,
                                   &Fitness::poor_links, &Fitness::relayed, &Fitness::independent,
                                   &Fitness::receiving};
// These times are in election timeouts. Loss is remembered for long, because a link between two
// followers carries too few packets to show it all the time.
constexpr int kDelayPeriod = 3;
constexpr int kLossMemory = 120;

// Limits a peer's number, so that calculations with it cannot overflow.
std::chrono::microseconds ReportedTime(Index field) {
  return std::chrono::microseconds(std::min<uint64_t>(field.value(), UINT32_MAX));
}

}  // namespace

Fitness Fitness::Of(const raft::Message& response) {
  Fitness fitness;
  for (size_t bit = 0; bit < kFitnessFlags.size(); ++bit) {
    fitness.*kFitnessFlags[bit] = (response.index.value() >> bit & 1) != 0;
  }
  fitness.delay = ReportedTime(response.reject_hint);
  if (response.commit != Index(0)) {
    fitness.round_trip = ReportedTime(response.commit.Prev());
  }
  return fitness;
}

void Fitness::WriteTo(raft::Message& response) const {
  uint64_t flags = 0;
  for (size_t bit = 0; bit < kFitnessFlags.size(); ++bit) {
    flags |= uint64_t{this->*kFitnessFlags[bit]} << bit;
  }
  response.index = Index(flags);
  response.reject_hint = Index(static_cast<uint64_t>(delay.count()));
  response.commit = Index(round_trip ? static_cast<uint64_t>(round_trip->count()) + 1 : 0);
}

Fitness FitnessMeter::Measure(MonoTime now) {
  Fitness fitness{.known = true};
  fitness.unfit = (WalStall(now) + ApplyStall(now)).count() > 0 ||
                  c_.shared.disk.exhausted.load() || !c_.shared.repair.may_lead_and_apply() ||
                  c_.core.recovering();
  fitness.delay = std::chrono::floor<std::chrono::microseconds>(MeasureDelay(now));
  MeasurePaths(now, fitness);
  return fitness;
}

std::chrono::nanoseconds FitnessMeter::StallOf(Stage stage, MonoTime now) const {
  return now - std::min(now, c_.shared.health.StalledSince(stage));
}

std::chrono::nanoseconds FitnessMeter::SyncWait() const {
  return static_cast<int64_t>(c_.core.sync_wait_ticks()) * c_.options.heartbeat;
}

std::chrono::nanoseconds FitnessMeter::WalStall(MonoTime now) const {
  return c_.core.disk_stalled() ? SyncWait() : StallOf(Stage::kWal, now);
}

std::chrono::nanoseconds FitnessMeter::ApplyStall(MonoTime now) const {
  return std::max(StallOf(Stage::kApplier, now), StallOf(Stage::kWatches, now));
}

// Also counts waits that are too short to be stalls. They show a leader that its followers struggle
// with the same work as it does.
std::chrono::nanoseconds FitnessMeter::MeasureDelay(MonoTime now) {
  const uint64_t applied = c_.shared.applied_index.load();
  if (std::exchange(applied_, applied) != applied || apply_waits_since_ == kNever) {
    apply_waits_since_ = applied < c_.core.commit_index().value() ? now : kNever;
  }
  if (now >= period_end_) {
    period_end_ = now + kDelayPeriod * c_.options.election_timeout;
    earlier_delay_ = std::exchange(delay_, {});
  }
  const auto paused = now - std::exchange(measured_at_, now) - c_.options.heartbeat;
  delay_ = std::max({delay_, paused, SyncWait(), now - std::min(now, apply_waits_since_),
                     WalStall(now), ApplyStall(now)});
  return std::max(delay_, earlier_delay_);
}

void FitnessMeter::MeasurePaths(MonoTime now, Fitness& fitness) {
  std::erase_if(lossy_at_, [&](const auto& link) {
    return now - link.second > kLossMemory * c_.options.election_timeout;
  });
  // All of these include this member.
  std::vector<std::chrono::nanoseconds> round_trips(1);
  size_t followers = 1;
  size_t sound = 1;
  size_t steady = 1;
  size_t proven = 1;
  bool any_lossy = false;
  for (const MemberId id : c_.conf_state.voters) {
    if (id == c_.self) {
      continue;
    }
    const transport::PathStatus path = c_.peers.PathTo(id);
    const bool active = c_.peers.ActiveSince(id) != kNever;
    if (path.round_trip) {
      round_trips.push_back(*path.round_trip);
    }
    if (path.lossy) {
      lossy_at_[id] = now;
      any_lossy = true;
    } else if (active && path.via == raft::kNoMember) {
      ++sound;
      steady += path.unsteady ? 0 : 1;
      proven += path.unsteady || lossy_at_.contains(id) ? 0 : 1;
    }
    followers += active && id != c_.core.leader() && path.via != c_.core.leader() ? 1 : 0;
    fitness.receiving |= id == c_.core.leader() && path.busy;
    fitness.relayed |= path.via != raft::kNoMember;
  }
  const size_t quorum = membership::QuorumOf(c_.conf_state.voters.size());
  lossy_ = any_lossy && sound < quorum;
  unsteady_ = (any_lossy || steady < sound) && steady < quorum;
  fitness.poor_links = proven < quorum;
  fitness.independent = followers >= quorum;
  if (round_trips.size() >= quorum) {
    std::ranges::sort(round_trips);
    fitness.round_trip = std::chrono::floor<std::chrono::microseconds>(round_trips[quorum - 1]);
  }
}

}  // namespace mainstay::member
