#include "member/transport/path_selector.h"

#include <algorithm>
#include <utility>

namespace mainstay::transport {
namespace {

// The copies of one ping arrive at different times, so a lag of one ping means nothing.
constexpr int64_t kLagPingsMin = 2;
// A link is lossy after this many delays in a short time.
constexpr size_t kLossyDelays = 4;
// The round-trip time is the least of this many samples, which leaves out the time in queues.
constexpr size_t kRoundTripSamples = 8;
// A large message is queued if this many ticks have each added kFullTickBytes, but no ping. The
// sender's jitter explains fewer ticks.
constexpr int kFullTicksMin = 3;
constexpr size_t kFullTickBytes = 8 << 10;
// Small messages are queued if their stream delivers in this many consecutive ticks, but stays behind
// another path.
constexpr int kBehindTicksMin = 5;
// A round trip that exceeds the usual one by this much may come from a full queue in the network.
constexpr std::chrono::milliseconds kQueueDelayMin{25};
// A queue drops packets before all samples are slow. This many hold back the verdict, but not the search.
constexpr int64_t kSlowTripsMin = 3;
// The usual round trip follows a longer one within about this many election timeouts.
constexpr int64_t kUsualRoundTripMemory = 60;

}  // namespace

PathSelector::PathSelector(const int64_t& tick, int64_t election_ticks)
    : tick_(&tick),
      election_(election_ticks),
      patience_(PatienceTicks(election_ticks)),
      rest_(std::max<int64_t>(1, std::min(election_ticks * 4 / 10, election_ticks - 5))),
      steady_(3 * election_ticks),
      memory_(5 * election_ticks),
      heard_at_(tick),
      echoed_at_(tick),
      direct_at_(tick) {
  for (const Channel channel : kStreamChannels) {
    // Give the streams time to open.
    incoming_[Path::Direct(channel)].data_at = tick;
    working_[Path::Direct(channel)] = tick;
  }
}

// ---- From the peer to this member

void PathSelector::OnData(Path path) {
  incoming_[path].data_at = *tick_;
  incoming_[path].broken = false;
  // A peer without a Router sends data too, but only on the streams.
  if (!path.is_stream()) {
    heard_at_ = detour_heard_at_ = *tick_;
  }
}

void PathSelector::CountBytes(Path path, size_t bytes) {
  Incoming& incoming = incoming_[path];
  incoming.bytes += bytes;
  if (incoming.bytes >= kFullTickBytes && std::exchange(incoming.full_at, *tick_) != *tick_) {
    incoming.bytes = 0;
    ++incoming.full_ticks;
  }
}

bool PathSelector::SeesQueue() const {
  // Heavy loss slows a stream down too. The stream has then been silent, while some pings are still quick.
  if (Troubled() && !round_trips_.empty() && std::ranges::min(round_trips_) < kQueueDelayMin) {
    return false;
  }
  const int64_t lag = newest_tick_ - incoming_.at(Path::Direct(Channel::kAppends)).peer_tick;
  return (behind_ticks_ >= kBehindTicksMin && lag >= kLagPingsMin) ||
         std::ranges::any_of(incoming_, [this](const auto& path) {
           return path.second.full_ticks >= kFullTicksMin + (peer_rests_ ? rest_ : 0) &&
                  Since(path.second.full_at) <= 1;
         });
}

bool PathSelector::OnPing(Path path, const Ping& ping, MonoTime now) {
  OnData(path);
  heard_at_ = *tick_;
  Incoming& incoming = incoming_[path];
  if (incoming.peer_tick != 0 && now > incoming.due) {
    late_at_ = *tick_;
  }
  incoming.resting = ping.resting;
  incoming.full_ticks = 0;
  incoming.full_at = *tick_;
  incoming.bytes = 0;
  incoming.peer_tick = std::max(incoming.peer_tick, ping.tick);
  if (!path.is_stream()) {
    detour_heard_since_ = std::min(detour_heard_since_, now);
  }
  const bool is_newest = ping.tick > newest_tick_;
  if (is_newest) {
    const auto interval = (ping.sent - newest_sent_) / (ping.tick - newest_tick_);
    for (const Channel channel : kStreamChannels) {
      MonoTime& due = incoming_[Path::Direct(channel)].due;
      due = std::min(due, now + interval / 2);
    }
    newest_tick_ = ping.tick;
    newest_sent_ = ping.sent;
    newest_arrived_ = now;
  }
  incoming.due = kNever;
  return is_newest;
}

bool PathSelector::Lags(const Incoming& path, int64_t ahead) const {
  const int64_t patience = slow_trips_ >= kSlowTripsMin ? steady_ : PatienceFor(path.resting);
  return path.broken ||
         (Since(path.data_at) + ahead > patience && newest_tick_ - path.peer_tick >= kLagPingsMin);
}

// Counts a delay when a stream falls behind, and again for each election timeout that this lasts.
void PathSelector::CountDelays() {
  const bool delayed = Responds() && std::ranges::any_of(kStreamChannels, [this](Channel channel) {
                         return Lags(incoming_.at(Path::Direct(channel)), /*ahead=*/1);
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

// Loss delays some pings, but a full queue delays all of them. So does a longer route, which is why this
// sign holds back only detours and not leader placement.
void PathSelector::CompareRoundTrips() {
  if (round_trips_.size() < kRoundTripSamples) {
    return;
  }
  const std::chrono::nanoseconds round_trip = std::ranges::min(round_trips_);
  usual_round_trip_ = std::min(usual_round_trip_, round_trip);
  if (round_trip - usual_round_trip_ >= kQueueDelayMin) {
    slowed_at_ = *tick_;
  }
  usual_round_trip_ += (round_trip - usual_round_trip_) / (kUsualRoundTripMemory * election_);
}

bool PathSelector::Calm() const {
  return !reported_lossy_ &&
         Since(std::max({troubled_at_, interrupted_at_, late_at_, detour_heard_at_})) > steady_;
}

bool PathSelector::PlanPing(bool resting) {
  // Pings take a notable share of a slow link, and frequent ones are of no use to a patient peer.
  resting = resting || Slowed();
  if (resting) {
    rested_at_ = *tick_;
    if (*tick_ < next_ping_at_) {
      return false;
    }
  }
  next_ping_at_ = *tick_ + (resting ? rest_ : 1);
  return true;
}

Ping PathSelector::NextPing(MonoTime now) const {
  Ping ping{.tick = *tick_,
            .sent = now,
            .echo = newest_sent_,
            .held = now - newest_arrived_,
            .lossy = Since(lossy_at_) <= memory_,
            .resting = rested_at_ == *tick_};
  for (const auto& [path, incoming] : incoming_) {
    if (!Lags(incoming, /*ahead=*/0)) {
      ping.working.push_back(path);
    }
  }
  return ping;
}

void PathSelector::Tick(bool congested) {
  congested_ = congested;
  CompareRoundTrips();
  const Incoming& appends = incoming_.at(Path::Direct(Channel::kAppends));
  const bool behind = Since(appends.data_at) <= 1 && appends.peer_tick < newest_tick_;
  behind_ticks_ = behind ? behind_ticks_ + 1 : 0;
  for (auto& [path, incoming] : incoming_) {
    incoming.broken = Lags(incoming, /*ahead=*/0);
  }
  CountDelays();
  if (Since(detour_heard_at_) >= election_) {
    detour_heard_since_ = kNever;
  }
  if (Silent()) {
    // The peer may come back as a program that knows only the streams.
    working_.clear();
    chosen_ = {Path::Direct(Channel::kMessages), Path::Direct(Channel::kAppends)};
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

void PathSelector::OnEcho(const Ping& ping, MonoTime now) {
  if (ping.tick <= report_tick_) {
    return;
  }
  report_tick_ = ping.tick;
  reported_at_ = *tick_;
  reported_lossy_ = ping.lossy;
  peer_rests_ = ping.resting;
  if (Since(rested_at_) <= patience_) {
    // There may be no new ping to echo. If one was lost, the peer notices that and searches.
    echoed_at_ = *tick_;
  }
  if (ping.echo > echo_ && ping.echo <= now) {
    echo_ = ping.echo;
    echoed_at_ = *tick_;
    round_trips_.push_back(std::max(now - ping.echo, ping.held) - ping.held);
    const bool on_stream = std::ranges::any_of(kStreamChannels, [&](Channel channel) {
      return incoming_.at(Path::Direct(channel)).peer_tick == ping.tick;
    });
    const bool slow = round_trips_.back() - usual_round_trip_ >= kQueueDelayMin;
    slow_trips_ = slow ? slow_trips_ + (on_stream ? 1 : 0) : 0;
    if (round_trips_.size() > kRoundTripSamples) {
      round_trips_.pop_front();
    }
  }
  std::erase_if(working_, [&ping](const auto& entry) {
    return std::ranges::count(ping.working, entry.first) == 0;
  });
  for (const Path path : ping.working) {
    working_.try_emplace(path, *tick_);
  }
  chosen_ = {Choose(Channel::kMessages), Choose(Channel::kAppends)};
}

// Keeps a working path until a better one has been steady. Replaces a broken path with the one that
// has worked for the longest time.
Path PathSelector::Choose(Channel stream) const {
  const Path current = For(stream);
  std::optional<Path> oldest;
  for (const auto& [path, since] : working_) {
    // The streams stay apart, so that appends cannot block the heartbeats.
    if (path.is_stream() && path.channel != stream) {
      continue;
    }
    if (path == current || (!path.relayed() && Since(since) >= steady_)) {
      return path;
    }
    if (!oldest || since < working_.at(*oldest)) {
      oldest = path;
    }
  }
  return oldest.value_or(current);
}

bool PathSelector::InDoubt() const {
  // A resting member learns of a lost ping from the peer's search.
  const bool sought = Since(rested_at_) <= patience_ && Since(detour_heard_at_) <= 1;
  return sought || Since(echoed_at_) > PatienceFor(peer_rests_) || detoured() ||
         !working_.contains(chosen_[0]) || !working_.contains(chosen_[1]);
}

// The search outlasts the doubt, because the first ping on a detour may predate the peer's
// verdict.
bool PathSelector::Searches() const {
  return Since(doubted_at_) <= patience_ &&
         (Since(heard_at_) <= memory_ || *tick_ % election_ == 0);
}

// A channel that passes only small packets must not look steady while it carries nothing but pings.
bool PathSelector::Pads(Channel channel) const {
  const Path path = Path::Direct(channel);
  return detoured() && *tick_ % election_ == 0 && working_.contains(path) &&
         std::ranges::count(chosen_, path) == 0;
}

std::optional<Channel> PathSelector::HopChannel() const {
  if (report_tick_ == 0) {
    return std::nullopt;
  }
  for (const Path path :
       {For(Channel::kAppends), Path::Direct(Channel::kAppends), Path::Direct(Channel::kPosts)}) {
    if (!path.relayed() && working_.contains(path)) {
      return path.channel;
    }
  }
  return std::nullopt;
}

PathStatus PathSelector::status() const {
  PathStatus out{.lossy = reported_lossy_ || Since(lossy_at_) <= memory_,
                 .via = std::max(chosen_[0].via, chosen_[1].via)};
  out.bypassed = out.via != raft::kNoMember || Since(direct_at_) > memory_;
  out.unsteady = delayed_ || Since(late_at_) <= steady_;
  out.congested = congested_;
  if (!round_trips_.empty()) {
    out.round_trip = std::ranges::min(round_trips_);
  }
  return out;
}

}  // namespace mainstay::transport
