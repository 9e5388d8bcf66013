#include "member/replication/leader_policy.h"

#include <algorithm>
#include <string_view>
#include <tuple>
#include <utility>

#include "base/common/log.h"

namespace mainstay::member {
namespace {

// A stall is the leader's own problem if it has lasted this many times a follower's delay.
constexpr int kStallFactor = 4;
// These times are in election timeouts.
constexpr int kCampaignLateFor = 5;
constexpr int kSuspectFor = 600;

}  // namespace

LeaderPolicy::LeaderPolicy(DriverContext& context, MetricRegistry& metrics)
    : c_(context),
      tick_(context.options.heartbeat),
      timeout_(context.options.election_timeout),
      slow_disk_handovers_(metrics.AddCounter(
          "mainstay_leader_slow_disk_handovers_total",
          "Times that this member began to hand over leadership because its disk was slow.")),
      stall_pause_(5 * timeout_, 60 * timeout_),
      space_pause_(10 * timeout_, 10 * timeout_),
      placement_pause_(60 * timeout_, 3600 * timeout_) {
  const auto add = [&](LeaderChangeCause cause, const char* label, Span patience, Backoff& pause) {
    rules_.push_back({cause, patience, &pause,
                      &metrics.AddCounter("mainstay_leader_handovers_total",
                                          "Times that this member began to hand over leadership "
                                          "because another member was fitter.",
                                          {{"cause", label}})});
  };
  using enum LeaderChangeCause;
  add(kDiskStalled, "stalled_disk", tick_, stall_pause_);
  add(kFullDisk, "full_disk", tick_, space_pause_);
  add(kApplyStalled, "stalled_apply", 3 * tick_, stall_pause_);
  add(kCannotCommit, "cannot_commit", timeout_ / 2, stall_pause_);
  add(kSlowDisk, "slow_disk", tick_, placement_pause_);
  add(kLossy, "lossy", 10 * timeout_, placement_pause_);
  add(kDistant, "distant", 3 * timeout_, placement_pause_);
  add(kRelayed, "relayed", 10 * timeout_, placement_pause_);
}

// ---- Every member

void LeaderPolicy::Tick(MonoTime now, bool rejecting) {
  ticked_ = true;
  own_ = meter_.Measure(now);
  own_.unfit |= rejecting;
  own_.suspect = now < suspect_until_;
  // The operator's consent to a condition ends when the condition does.
  chosen_with_.poor_links &= own_.poor_links;
  chosen_with_.relayed &= own_.relayed;
  if (!chosen_with_.round_trip || Farther(chosen_with_, own_)) {
    chosen_with_.round_trip = own_.round_trip;
  }
  const bool campaign_late = own_.unfit || low_priority_ || now < campaign_late_until_;
  const Span delay = now < campaign_late_until_ && leaving_urgently() ? timeout_ : timeout_ / 2;
  c_.core.SetCampaignDelay(campaign_late ? static_cast<int>(delay / tick_) : 0);
  if (now < campaign_late_until_ && abdication_.term == c_.core.term()) {
    c_.peers.Send({abdication_});  // The fault may have swallowed it.
  }
  for (Backoff* pause : {&stall_pause_, &placement_pause_}) {
    if (!pause->Paused(now - 4 * pause->pause())) {
      pause->Reset();  // The last pause ended long ago.
    }
  }
}

void LeaderPolicy::OnMessage(const raft::Message& message) {
  using enum LeaderChangeCause;
  if (message.term < c_.core.term()) {
    return;
  }
  if (message.type == raft::MessageType::kHeartbeat) {
    low_priority_ = message.reject;
  } else if (message.type == raft::MessageType::kHeartbeatResp) {
    if (const auto found = followers_.find(message.from); found != followers_.end()) {
      found->second.fitness = Fitness::Of(message);
      found->second.heard_at = led_for_;
    }
  } else if (message.type == raft::MessageType::kTimeoutNow) {
    const uint64_t number = message.index.value();
    const auto cause = number <= static_cast<uint64_t>(kLast)
                           ? static_cast<LeaderChangeCause>(number)
                           : kHandedOver;
    c_.leader_log.Note(std::max(cause, kHandedOver), c_.clock.Now());
    if (cause == kRequested || cause == kUnknown) {  // etcd names no cause.
      chosen_term_ = message.term.Next();
      chosen_with_ = own_;
    } else if (cause == kLossy || cause == kDistant) {
      // If the load of leading causes the symptom, leadership must not go round in circles.
      placement_pause_.Failed(c_.clock.Now());
    } else if (cause == kCannotCommit) {
      stall_pause_.Failed(c_.clock.Now());
    }
  }
}

void LeaderPolicy::Annotate(std::vector<raft::Message>& messages) {
  for (raft::Message& message : messages) {
    if (message.type == raft::MessageType::kHeartbeatResp) {
      own_.WriteTo(message);
    } else if (message.type == raft::MessageType::kHeartbeat) {
      const auto found = followers_.find(message.to);
      message.reject = found != followers_.end() && found->second.low_priority;
    } else if (message.type == raft::MessageType::kTimeoutNow) {
      message.index =
          Index(static_cast<uint64_t>(std::max(leaving_, LeaderChangeCause::kHandedOver)));
      if (c_.core.role() != raft::Role::kLeader) {
        abdication_ = message;
      }
    }
  }
}

void LeaderPolicy::OnLeaving(LeaderChangeCause cause) {
  leaving_ = cause;
  leaving_since_ = led_for_;
  c_.leader_log.Note(cause, c_.clock.Now());
}

void LeaderPolicy::OnSteppedDown() {
  // This member probably has the longest log, with which it would win again.
  campaign_late_until_ = c_.clock.Now() + kCampaignLateFor * timeout_;
  if (!leaving_urgently()) {
    OnLeaving(c_.shared.repair.store_ok() ? LeaderChangeCause::kLostQuorum
                                          : LeaderChangeCause::kStoreFaulty);
  }
}

void LeaderPolicy::OnRoleChange() {
  slow_disk_.Reset();
  slow_write_.reset();
  followers_.clear();
  if (c_.core.role() == raft::Role::kLeader) {
    led_for_ = commit_moved_at_ = {};
    log_ends_.assign(static_cast<size_t>(timeout_ / tick_) + 1, Index(0));
    leaving_ = LeaderChangeCause::kUnknown;
    low_priority_ = false;
    for (Rule& rule : rules_) {
      rule.lasted = {};
    }
  }
}

bool LeaderPolicy::leaving_urgently() const {
  using enum LeaderChangeCause;
  return leaving_ == kDiskStalled || leaving_ == kApplyStalled || leaving_ == kCannotCommit ||
         leaving_ == kLossy;
}

// ---- The leader

std::optional<LeaderPolicy::Decision> LeaderPolicy::Run(uint64_t persisted_seq) {
  if (slow_disk_.measuring()) {
    if (auto found = slow_disk_.Observe(persisted_seq, c_.core.commit_index(), c_.clock.Now())) {
      slow_write_ = found;
    }
  }
  if (!std::exchange(ticked_, false) || c_.core.role() != raft::Role::kLeader ||
      !c_.shared.leadership.leads()) {
    return std::nullopt;
  }
  led_for_ += tick_;
  TrackFollowers();
  log_ends_.push_back(log_end_);
  log_ends_.pop_front();
  std::optional<Decision> decision;
  if (c_.core.transferee() == raft::kNoMember) {
    leaving_ = LeaderChangeCause::kUnknown;
    decision = Decide();
  } else if (leaving_urgently() && led_for_ - leaving_since_ >= timeout_ / 2 &&
             OthersHaveQuorum()) {
    c_.core.Abdicate(c_.core.transferee());
  }
  slow_write_.reset();
  return decision;
}

void LeaderPolicy::TrackFollowers() {
  const raft::CoreStatus status = c_.core.GetStatus();
  log_end_ = status.last.index;
  if (std::exchange(commit_, status.commit) != status.commit || commit_ == status.last.index) {
    commit_moved_at_ = led_for_;
  }
  const raft::Voters& voters = status.conf_state.voters;
  std::erase_if(followers_, [&](const auto& one) { return !raft::HasMember(voters, one.first); });
  for (const raft::PeerStatus& peer : status.peers) {
    if (peer.id == c_.self || !raft::HasMember(voters, peer.id)) {
      continue;
    }
    Follower& follower = followers_[peer.id];
    follower.connected = peer.recent_active && c_.peers.ActiveSince(peer.id) != kNever;
    follower.needs_snapshot =
        peer.next <= status.compacted.index ||
        std::string_view(peer.state) == raft::ProgressStateName(raft::ProgressState::kSnapshot);
    if (std::exchange(follower.match, peer.match) != peer.match ||
        peer.match == status.last.index) {
      follower.moved_at = led_for_;
    }
    if (peer.match >= follower.goal) {
      follower.goal = commit_;
      follower.goal_set_at = led_for_;
    }
  }
  for (auto& one : followers_) {
    const Fitness& its = one.second.fitness;
    one.second.low_priority = std::ranges::any_of(followers_, [&](const auto& other) {
      const Fitness& better = other.second.fitness;
      return Ready(other.second) && !better.poor_links && !Slow(better) &&
             (its.poor_links || Slow(its) || Farther(its, better));
    });
  }
}

std::optional<LeaderPolicy::Decision> LeaderPolicy::Decide() {
  const MonoTime now = c_.clock.Now();
  for (Rule& rule : rules_) {
    const MemberId successor = SuccessorFor(rule.cause, now);
    rule.lasted = successor == raft::kNoMember ? Span(0) : rule.lasted + tick_;
    // Loss on the followers' quiet links takes long to show. Wait for that, unless writes are stuck.
    const bool choked =
        rule.cause == LeaderChangeCause::kLossy && CommitsLate() && OthersHaveQuorum();
    if (rule.lasted < (choked ? tick_ : rule.patience) || rule.pause->Paused(now)) {
      continue;
    }
    Record(rule, successor, now);
    if (!choked && rule.cause != LeaderChangeCause::kCannotCommit) {
      return Decision{rule.cause, successor};
    }
    // A transfer would wait in vain for the successor to catch up.
    OnLeaving(rule.cause);
    c_.core.Abdicate(successor);
    break;
  }
  return std::nullopt;
}

void LeaderPolicy::Record(const Rule& rule, MemberId successor, MonoTime now) {
  using enum LeaderChangeCause;
  rule.pause->Failed(now);
  rule.handovers->Add();
  campaign_late_until_ = now + kCampaignLateFor * timeout_;
  if (rule.cause == kFullDisk) {
    c_.shared.disk.successor.store(0);
  } else if (rule.cause != kDistant && rule.cause != kRelayed) {
    suspect_until_ = now + kSuspectFor * timeout_;
  }
  if (rule.cause == kSlowDisk && slow_write_) {
    slow_disk_handovers_.Add();
    MS_LOG(kWarn, "this member's disk is much slower than the others; check the disk of the WAL")
        .Duration("wal-sync-took", slow_write_->own_sync)
        .Duration("followers-took", slow_write_->followers_commit);
  }
  MS_LOG(kWarn, "handing over leadership to a fitter member; run `mainstayctl doctor`")
      .Str("reason", Describe(rule.cause))
      .Hex("transferee-member-id", successor.value());
}

MemberId LeaderPolicy::SuccessorFor(LeaderChangeCause cause, MonoTime now) const {
  using enum LeaderChangeCause;
  switch (cause) {
    case kDiskStalled:  // This member cannot even vote.
      return OthersHaveQuorum() ? SuccessorForStall(meter_.WalStall(now)) : raft::kNoMember;
    case kApplyStalled:
      return meter_.WalStall(now) == Span(0) ? SuccessorForStall(meter_.ApplyStall(now))
                                             : raft::kNoMember;
    case kFullDisk:
      return c_.shared.disk.exhausted.load() && led_for_ >= 2 * timeout_
                 ? MemberId(c_.shared.disk.successor.load())
                 : raft::kNoMember;
    case kCannotCommit:
      return SuccessorForCommit();
    case kSlowDisk:
      return Best([&](const Follower& one) { return slow_write_ && Ready(one); });
    default:
      return SuccessorForPlacement(cause);
  }
}

MemberId LeaderPolicy::SuccessorForStall(Span stall) const {
  return Best(
      [&](const Follower& one) { return stall > kStallFactor * one.fitness.delay && Ready(one); });
}

MemberId LeaderPolicy::SuccessorForCommit() const {
  const Span stall = led_for_ - commit_moved_at_;
  if (stall < timeout_ || !OthersHaveQuorum()) {
    return raft::kNoMember;
  }
  // A follower is starved if it lacks entries and has no reason of its own for that.
  const auto starved = [&](const Follower& one) {
    const Span delay = std::max<Span>(
        one.fitness.delay, one.fitness.known && !one.fitness.poor_links ? Span(0) : timeout_);
    return one.match <= commit_ && led_for_ - one.moved_at >= timeout_ && !one.fitness.unfit &&
           !one.needs_snapshot && !one.fitness.receiving && stall > kStallFactor * delay;
  };
  size_t able = 0;
  bool witnessed = false;
  for (const auto& [id, follower] : followers_) {
    able += starved(follower) || follower.match > commit_ ? 1 : 0;
    witnessed |= starved(follower) && Responds(follower);
  }
  if (!witnessed || able < membership::QuorumOf(followers_.size() + 1)) {
    return raft::kNoMember;
  }
  return Best([&](const Follower& one) { return Responds(one) && !one.fitness.unfit; });
}

MemberId LeaderPolicy::SuccessorForPlacement(LeaderChangeCause cause) const {
  // An operator who chose this member has accepted the conditions of that time.
  const bool chosen = chosen_term_ == c_.core.term();
  return Best([&](const Follower& one) {
    const Fitness& its = one.fitness;
    if (!its.known || its.poor_links || !Ready(one)) {
      return false;
    }
    if (cause == LeaderChangeCause::kLossy) {
      const bool hurts = meter_.unsteady() && CommitsLate() && !Slow(own_) && !Slow(its);
      return (meter_.lossy() || hurts) && !(chosen && chosen_with_.poor_links);
    }
    if (its.suspect || its.relayed || Slow(its)) {
      return false;
    }
    if (cause == LeaderChangeCause::kRelayed) {
      return own_.relayed && !Farther(its, own_) && !(chosen && chosen_with_.relayed);
    }
    // A member that is short of processor time also measures long round trips.
    return Farther(own_, its) && !Slow(own_) && (!chosen || Farther(own_, chosen_with_));
  });
}

MemberId LeaderPolicy::BestSuccessor() {
  TrackFollowers();
  return Best([](const Follower& one) { return one.connected; });
}

MemberId LeaderPolicy::Best(absl::FunctionRef<bool(const Follower&)> eligible) const {
  const auto rank = [this](MemberId id) {
    const Follower& one = followers_.at(id);
    return std::tuple(one.fitness.unfit, Lags(one), one.low_priority, one.fitness.suspect,
                      one.fitness.relayed, Index(UINT64_MAX) - one.match, c_.peers.ActiveSince(id));
  };
  MemberId best = raft::kNoMember;
  for (const auto& [id, follower] : followers_) {
    if (eligible(follower) && (best == raft::kNoMember || rank(id) < rank(best))) {
      best = id;
    }
  }
  return best;
}

bool LeaderPolicy::Responds(const Follower& follower) const {
  return follower.heard_at && led_for_ - *follower.heard_at <= timeout_;
}

bool LeaderPolicy::Lags(const Follower& follower) const {
  return follower.needs_snapshot || led_for_ - follower.goal_set_at > timeout_ / 2;
}

bool LeaderPolicy::Ready(const Follower& follower) const {
  return Responds(follower) && !Lags(follower) && !follower.fitness.unfit;
}

bool LeaderPolicy::Slow(const Fitness& fitness) const {
  return fitness.delay > 2 * tick_;
}

// Returns true if `a` is known to be clearly farther from a quorum than `b`.
bool LeaderPolicy::Farther(const Fitness& a, const Fitness& b) const {
  return a.round_trip && b.round_trip && *a.round_trip > 2 * *b.round_trip + tick_ / 10;
}

// Returns true if the followers can probably elect a leader without this member.
bool LeaderPolicy::OthersHaveQuorum() const {
  size_t responding = 0;
  for (const auto& [id, follower] : followers_) {
    if (Responds(follower) && (follower.fitness.independent ||
                               ++responding >= membership::QuorumOf(followers_.size() + 1))) {
      return true;
    }
  }
  return false;
}

}  // namespace mainstay::member
