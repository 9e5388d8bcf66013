#include "member/transport/ways.h"

#include <algorithm>
#include <utility>

namespace mainstay::transport {
namespace {

// The copies of one beacon arrive at different times, so a lag of one beacon means nothing.
constexpr int64_t kLagBeaconsMin = 2;
// A link is lossy after this many delays in a short time.
constexpr size_t kLossyDelays = 4;
// The round-trip time is the least of this many samples, which leaves out the time in queues.
constexpr size_t kRoundTripSamples = 8;

}  // namespace

Ways::Ways(const int64_t& tick, int64_t election_ticks)
    : tick_(&tick),
      election_(election_ticks),
      patience_(std::max<int64_t>(2, election_ticks * 3 / 10)),
      rest_(std::max<int64_t>(1, std::min(election_ticks * 4 / 10, election_ticks - 5))),
      steady_(3 * election_ticks),
      memory_(5 * election_ticks),
      heard_at_(tick),
      echoed_at_(tick),
      direct_at_(tick) {
  for (const Lane lane : kStreamLanes) {
    // Give the streams time to open.
    incoming_[Way::Direct(lane)].data_at = tick;
    working_[Way::Direct(lane)] = tick;
  }
}

// ---- From the peer to this member

void Ways::OnData(Way way) {
  incoming_[way].data_at = *tick_;
  // A peer without a Router sends data too, but only on the streams.
  if (!way.is_stream()) {
    heard_at_ = detour_heard_at_ = *tick_;
  }
}

void Ways::OnBeacon(Way way, const Beacon& beacon, MonoTime now) {
  OnData(way);
  heard_at_ = *tick_;
  Incoming& incoming = incoming_[way];
  if (incoming.peer_tick != 0 && now > incoming.due) {
    late_at_ = *tick_;
  }
  incoming.resting = beacon.resting;
  incoming.peer_tick = std::max(incoming.peer_tick, beacon.tick);
  if (!way.is_stream()) {
    detour_heard_since_ = std::min(detour_heard_since_, now);
  }
  if (beacon.tick > newest_tick_) {
    const auto interval = (beacon.sent - newest_sent_) / (beacon.tick - newest_tick_);
    for (const Lane lane : kStreamLanes) {
      MonoTime& due = incoming_[Way::Direct(lane)].due;
      due = std::min(due, now + interval / 2);
    }
    newest_tick_ = beacon.tick;
    newest_sent_ = beacon.sent;
    newest_arrived_ = now;
  }
  incoming.due = kNever;
}

bool Ways::Lags(const Incoming& way, int64_t ahead) const {
  return Since(way.data_at) + ahead > PatienceFor(way.resting) &&
         newest_tick_ - way.peer_tick >= kLagBeaconsMin;
}

// Counts a delay when a stream falls behind, and again for each election timeout that this lasts.
void Ways::CountDelays() {
  const bool delayed = Responds() && std::ranges::any_of(kStreamLanes, [this](Lane lane) {
                         return Lags(incoming_.at(Way::Direct(lane)), /*ahead=*/1);
                       });
  const bool continues = std::exchange(delayed_, delayed);
  if (!delayed || (continues && Since(delays_.back()) < election_)) {
    return;
  }
  delays_.push_back(*tick_);
  if (delays_.size() == kLossyDelays) {
    if (Since(delays_.front()) <= memory_) {
      lossy_at_ = *tick_;
    }
    delays_.pop_front();
  }
}

bool Ways::Calm() const {
  return !reported_lossy_ &&
         Since(std::max({troubled_at_, interrupted_at_, late_at_, detour_heard_at_, relayed_at_})) >
             steady_;
}

bool Ways::PlanBeacon(bool resting) {
  if (resting) {
    rested_at_ = *tick_;
    if (*tick_ < next_beacon_at_) {
      return false;
    }
  }
  next_beacon_at_ = *tick_ + (resting ? rest_ : 1);
  return true;
}

Beacon Ways::NextBeacon(MonoTime now) const {
  Beacon beacon{.tick = *tick_,
                .sent = now,
                .echo = newest_sent_,
                .held = now - newest_arrived_,
                .lossy = Since(lossy_at_) <= memory_,
                .resting = rested_at_ == *tick_};
  for (const auto& [way, incoming] : incoming_) {
    if (!Lags(incoming, /*ahead=*/0)) {
      beacon.working.push_back(way);
    }
  }
  return beacon;
}

void Ways::Tick() {
  CountDelays();
  if (Since(detour_heard_at_) >= election_) {
    detour_heard_since_ = kNever;
  }
  if (Silent()) {
    // The peer may come back as a program that knows only the streams.
    working_.clear();
    chosen_ = {Way::Direct(Lane::kMessages), Way::Direct(Lane::kAppends)};
    reported_lossy_ = false;
  }
  if (Since(echoed_at_) > election_) {
    round_trips_.clear();
  }
  if (!detoured()) {
    direct_at_ = *tick_;
  }
  if (InDoubt()) {
    doubted_at_ = troubled_at_ = *tick_;
  } else if (delayed_) {
    troubled_at_ = *tick_;
  }
}

// ---- From this member to the peer

void Ways::OnReport(const Beacon& beacon, MonoTime now) {
  if (beacon.tick <= report_tick_) {
    return;
  }
  report_tick_ = beacon.tick;
  reported_at_ = *tick_;
  reported_lossy_ = beacon.lossy;
  peer_rests_ = beacon.resting;
  if (Since(rested_at_) <= patience_) {
    // There may be no new beacon to echo. If one was lost, the peer notices that and searches.
    echoed_at_ = *tick_;
  }
  if (beacon.echo > echo_ && beacon.echo <= now) {
    echo_ = beacon.echo;
    echoed_at_ = *tick_;
    round_trips_.push_back(std::max(now - beacon.echo, beacon.held) - beacon.held);
    if (round_trips_.size() > kRoundTripSamples) {
      round_trips_.pop_front();
    }
  }
  std::erase_if(working_, [&beacon](const auto& entry) {
    return std::ranges::count(beacon.working, entry.first) == 0;
  });
  for (const Way way : beacon.working) {
    working_.try_emplace(way, *tick_);
  }
  chosen_ = {Choose(Lane::kMessages), Choose(Lane::kAppends)};
}

// Keeps a working way until a better one has been steady. Replaces a broken way with the one that has
// worked for the longest time.
Way Ways::Choose(Lane stream) const {
  const Way current = For(stream);
  std::optional<Way> oldest;
  for (const auto& [way, since] : working_) {
    // The streams stay apart, so that appends cannot block the heartbeats.
    if (way.is_stream() && way.lane != stream) {
      continue;
    }
    if (way == current || (!way.relayed() && Since(since) >= steady_)) {
      return way;
    }
    if (!oldest || since < working_.at(*oldest)) {
      oldest = way;
    }
  }
  return oldest.value_or(current);
}

bool Ways::InDoubt() const {
  // A resting member learns of a lost beacon from the peer's search.
  const bool sought = Since(rested_at_) <= patience_ && Since(detour_heard_at_) <= 1;
  return sought || Since(echoed_at_) > PatienceFor(peer_rests_) || detoured() ||
         !working_.contains(chosen_[0]) || !working_.contains(chosen_[1]);
}

// The search outlasts the doubt, because the first report on a detour may predate the peer's verdict.
bool Ways::Searches() const {
  return Since(doubted_at_) <= patience_ &&
         (Since(heard_at_) <= memory_ || *tick_ % election_ == 0);
}

// A lane that passes only small packets must not look steady while it carries nothing but beacons.
bool Ways::Pads(Lane lane) const {
  const Way way = Way::Direct(lane);
  return detoured() && *tick_ % election_ == 0 && working_.contains(way) &&
         std::ranges::count(chosen_, way) == 0;
}

std::optional<Lane> Ways::HopLane() const {
  if (report_tick_ == 0) {
    return std::nullopt;
  }
  for (const Way way :
       {For(Lane::kAppends), Way::Direct(Lane::kAppends), Way::Direct(Lane::kPosts)}) {
    if (!way.relayed() && working_.contains(way)) {
      return way.lane;
    }
  }
  return std::nullopt;
}

Path Ways::path() const {
  Path out{.lossy = reported_lossy_ || Since(lossy_at_) <= memory_,
           .via = std::max(chosen_[0].via, chosen_[1].via)};
  out.bypassed = out.via != raft::kNoMember || Since(direct_at_) > memory_;
  out.unsteady = delayed_ || Since(late_at_) <= steady_;
  const Incoming& appends = incoming_.at(Way::Direct(Lane::kAppends));
  out.busy =
      Since(appends.data_at) <= 1 && newest_tick_ - appends.peer_tick > patience_ && !out.lossy;
  out.dependent = Since(relayed_at_) <= memory_ + election_;
  if (!round_trips_.empty()) {
    out.round_trip = std::ranges::min(round_trips_);
  }
  return out;
}

}  // namespace mainstay::transport
