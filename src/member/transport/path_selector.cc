// path_selector.h explains the protocol, its terms and its invariants I1 to I4. In the comments
// below, A is this member and B is the peer.
#include "member/transport/path_selector.h"

#include <algorithm>
#include <utility>

#include "base/common/check.h"

namespace mainstay::transport {
namespace {

// The copies of one ping arrive at different times, so a lag of one ping means nothing.
constexpr int64_t kLagPingsMin = 2;
// A link is lossy after this many delays within `memory_`. A lossy leader may hand over, so a
// single lost packet must not suffice. A higher number would keep a bad leader for longer.
constexpr size_t kLossyDelays = 4;
// The round-trip time is the least of this many samples, which leaves out brief delays. More
// samples would show a lasting queue later.
constexpr size_t kRoundTripSamples = 8;
// A large message is queued if this many ticks have each added kFullTickBytes, but no ping. The
// sender's jitter explains fewer ticks.
constexpr int kFullTicksMin = 3;
constexpr size_t kFullTickBytes = 8 << 10;
// Small messages are queued if their stream delivers in this many consecutive ticks, but stays
// behind another path. A stream that has merely lost a packet is silent and then catches up.
constexpr int kBehindTicksMin = 5;
// A round trip that exceeds the usual one by this much may come from a full queue in the network.
// In measurements, the shortest recent round trip stayed near 1 ms at 10 % loss, and exceeded 40 ms
// on a saturated link. This value lies between the two.
constexpr std::chrono::milliseconds kQueueDelayMin{25};
// A queue drops packets before all kRoundTripSamples are slow, so this many slow round trips
// already keep a path from counting as broken. Fewer would not do, because loss makes single ones
// slow too.
constexpr int64_t kSlowTripsMin = 3;
// The usual round trip follows a longer one within about this many election timeouts. After a
// lasting change of the route, the link would otherwise count as queued forever. A shorter time
// would soon take a lasting queue for normal.
constexpr int64_t kUsualRoundTripMemory = 60;

}  // namespace

// A resting member notices a fault only when a ping is overdue, after `rest_` + 1 ticks. The factor
// 4/10 is a compromise: with the default of 10 ticks, it saves three of four pings, and a fault is
// still noticed after half an election timeout. Searching and switching then take a few ticks,
// however short the timeout is. The second term leaves five ticks for that, so that the detour is
// in use before a follower can campaign.
//
// The factors 3 and 5 are round choices. `steady_` trades a quick return against a flapping link,
// on which each switch loses the messages in flight. A longer `memory_` would detect rarer loss,
// but would keep a repaired link marked as lossy for longer.
//
// `heard_at_` and `echoed_at_` start at the current tick, so that a new peer is not silent or
// overdue before it could answer.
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
  // etcd sends data too, but only on the streams. Such data must not count as a sign of a router,
  // or A would keep sending envelopes to a peer that has been rolled back to etcd.
  if (!path.is_stream()) {
    heard_at_ = detour_heard_at_ = *tick_;
  }
}

void PathSelector::CountBytes(Path path, size_t bytes) {
  Incoming& incoming = incoming_[path];
  incoming.bytes += bytes;
  // Each tick counts once, however much arrives in it. One burst is no queue.
  if (incoming.bytes >= kFullTickBytes && std::exchange(incoming.full_at, *tick_) != *tick_) {
    incoming.bytes = 0;
    ++incoming.full_ticks;
  }
}

bool PathSelector::SeesQueue() const {
  // Heavy loss causes a backlog too: B repeats an append, which then arrives over several ticks. If
  // that counted as congestion, it would hold back the detour that hides the loss. After loss, the
  // stream has been silent while some round trips are still quick. A full queue delays all of them.
  // A distant link has no quick round trips, so its backlog always counts, and its detour comes later.
  if (Troubled() && !round_trips_.empty() && std::ranges::min(round_trips_) < kQueueDelayMin) {
    return false;
  }
  const int64_t lag = newest_tick_ - incoming_.at(Path::Direct(Channel::kAppends)).peer_tick;
  const bool small_messages_queue = behind_ticks_ >= kBehindTicksMin && lag >= kLagPingsMin;
  // A resting peer skips pings, so that many more ticks without a ping are normal. The last full
  // tick must be recent, or a path that was cut in the middle of a large message would count as
  // congested forever.
  const int64_t full_ticks_min = kFullTicksMin + (peer_rests_ ? rest_ : 0);
  const auto receives_large_message = [&](const auto& path) {
    return path.second.full_ticks >= full_ticks_min && Since(path.second.full_at) <= 1;
  };
  return small_messages_queue || std::ranges::any_of(incoming_, receives_large_message);
}

bool PathSelector::OnPing(Path path, const Ping& ping, MonoTime now) {
  OnData(path);
  heard_at_ = *tick_;
  Incoming& incoming = incoming_[path];
  // The first ping on a stream is never late, because the stream may just have opened.
  if (incoming.peer_tick != 0 && now > incoming.due) {
    late_at_ = *tick_;
  }
  incoming.resting = ping.resting;
  // No large message is holding back the pings, so the count for SeesQueue() starts over. Setting
  // `full_at` keeps this tick from counting as full.
  incoming.full_ticks = 0;
  incoming.full_at = *tick_;
  incoming.bytes = 0;
  incoming.peer_tick = std::max(incoming.peer_tick, ping.tick);
  if (!path.is_stream()) {
    detour_heard_since_ = std::min(detour_heard_since_, now);
  }
  const bool is_newest = ping.tick > newest_tick_;
  if (is_newest) {
    // B has sent this ping on both streams at once. A copy that arrives more than half of B's tick
    // later was probably retransmitted, which shows loss even on an idle link.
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
  // Several slow round trips may be the start of a queue that Slowed() does not show yet (I3).
  const int64_t patience = slow_trips_ >= kSlowTripsMin ? steady_ : PatienceFor(path.resting);
  const bool is_silent = Since(path.data_at) + ahead > patience;
  // If B is paused, all its paths are silent and none is overtaken. A detour would not help (I1).
  const bool is_overtaken = newest_tick_ - path.peer_tick >= kLagPingsMin;
  return path.broken || (is_silent && is_overtaken);
}

// Counts a delay when a stream falls behind, and again for each election timeout that this lasts. A
// delay counts one tick before the stream would be broken, so that loss shows even if TCP always
// recovers in time. A peer that does not respond at all is down and not lossy.
void PathSelector::CountDelays() {
  const bool delayed = Responds() && std::ranges::any_of(kStreamChannels, [this](Channel channel) {
                         return Lags(incoming_.at(Path::Direct(channel)), /*ahead=*/1);
                       });
  const bool continues = std::exchange(delayed_, delayed);
  MS_CHECK(!continues || !delays_.empty());  // The start of the delay was counted.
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

// Loss delays some pings, but a full queue delays all of them. So does a longer route. This sign
// therefore only makes this link more patient, with fewer pings and later detours. It is not part of
// PathStatus::congested, because a leader that has become distant must still hand over.
void PathSelector::CompareRoundTrips() {
  // The least of only a few samples may be slow by chance.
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

// Resting delays the detection of a fault, and gives too few pings to measure loss. So any recent
// sign of trouble prevents it. Pings on a detour count too. They mean that B is searching, and B
// needs A's answers at every tick.
bool PathSelector::Calm() const {
  return !reported_lossy_ &&
         Since(std::max({troubled_at_, interrupted_at_, late_at_, detour_heard_at_})) > steady_;
}

bool PathSelector::PlanPing(bool resting) {
  // Pings take a notable share of a slow link, and frequent ones are of no use while a path may be
  // silent for three election timeouts (I3).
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
  // The tick count has just risen, so data from the interval that has ended is one tick old.
  const bool behind = Since(appends.data_at) <= 1 && appends.peer_tick < newest_tick_;
  behind_ticks_ = behind ? behind_ticks_ + 1 : 0;
  for (auto& [path, incoming] : incoming_) {
    incoming.broken = Lags(incoming, /*ahead=*/0);
    MS_CHECK(!incoming.broken || newest_tick_ - incoming.peer_tick >= kLagPingsMin);  // I1
  }
  CountDelays();
  // As on a stream, a peer stops being active after an election timeout of silence. A dead peer
  // would otherwise keep counting toward the quorum in health checks.
  if (Since(detour_heard_at_) >= election_) {
    detour_heard_since_ = kNever;
  }
  if (Silent()) {
    // B may come back as etcd, which knows only the streams and sends no ping that ends the detour.
    // For the same reason, B's last report of loss would never be withdrawn.
    working_.clear();
    chosen_ = {Path::Direct(Channel::kMessages), Path::Direct(Channel::kAppends)};
    reported_lossy_ = false;
  }
  // An unreachable peer must not look close to leader placement.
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
  // A copy of a ping, or an older ping from a slower path, must not undo a newer list of paths.
  if (ping.tick <= report_tick_) {
    return;
  }
  report_tick_ = ping.tick;
  reported_at_ = *tick_;
  reported_lossy_ = ping.lossy;
  peer_rests_ = ping.resting;
  if (Since(rested_at_) <= patience_) {
    // A is resting, so B may have no new ping to echo, and the missing echo must not start a
    // search. If one of A's pings was lost, B notices that and searches.
    echoed_at_ = *tick_;
  }
  // A repeated echo does not show that A's pings still arrive. An echo from the future is invalid.
  if (ping.echo > echo_ && ping.echo <= now) {
    echo_ = ping.echo;
    echoed_at_ = *tick_;
    // Leave out the time for which B held the ping. B's number cannot make the result negative.
    round_trips_.push_back(std::max(now - ping.echo, ping.held) - ping.held);
    // A detour may be slow by nature, so only a slow echo on a stream is a sign of a queue. A quick
    // echo on any path refutes that sign.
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
  MS_CHECK(For(Channel::kMessages) != Path::Direct(Channel::kAppends));  // I4
  MS_CHECK(For(Channel::kAppends) != Path::Direct(Channel::kMessages));
}

// Each switch loses or reorders the messages in flight. So a working path is kept until a better
// one has worked for `steady_`, and one relay never replaces another that works. A broken path is
// replaced with the one that has worked for the longest time. The loop visits the paths in order of
// preference.
Path PathSelector::Choose(Channel stream) const {
  const Path current = For(stream);
  std::optional<Path> oldest;
  for (const auto& [path, since] : working_) {
    // The streams stay apart, so that appends cannot block the heartbeats (I4).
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
  // The path that has worked longest is the least likely to flap. If none works, a switch gains
  // nothing.
  return oldest.value_or(current);
}

bool PathSelector::InDoubt() const {
  // A resting member does not wait for echoes. It learns of a lost ping from the peer's search.
  const bool peer_searches = Since(rested_at_) <= patience_ && Since(detour_heard_at_) <= 1;
  const bool echo_is_overdue = Since(echoed_at_) > PatienceFor(peer_rests_);
  // If B no longer lists a chosen path, no alternative is known, and only a search can find one.
  const bool chosen_paths_work = working_.contains(chosen_[0]) && working_.contains(chosen_[1]);
  // The search continues during a detour. Its pings keep the detour and its alternatives listed.
  return peer_searches || echo_is_overdue || !chosen_paths_work || detoured();
}

// The search outlasts the doubt by `patience_`. B's first answer on a detour may still list the
// streams, because B has not found them broken yet. If that answer ended the search, the switch
// would take twice as long.
//
// A peer that has been silent for `memory_` is probably down. It is sought only once per election
// timeout, so that it does not cause traffic on all other links for as long as it is down.
bool PathSelector::Searches() const {
  return Since(doubted_at_) <= patience_ &&
         (Since(heard_at_) <= memory_ || *tick_ % election_ == 0);
}

// With a wrong MTU, a channel passes pings but no entries. It would look steady, the traffic would
// return to it, and it would break again. So a channel that the traffic could return to gets one
// large ping per election timeout, which blocks it just as an entry would.
bool PathSelector::Pads(Channel channel) const {
  const Path path = Path::Direct(channel);
  const bool is_candidate = working_.contains(path) && std::ranges::count(chosen_, path) == 0;
  return detoured() && is_candidate && *tick_ % election_ == 0;
}

// A hop is always direct, so that an envelope passes at most one relay. It never uses the `message`
// stream, where relayed appends would delay the heartbeats of a healthy link. The path of A's own
// appends comes first, because a channel that they have left may pass only small packets (see
// Pads()).
std::optional<Channel> PathSelector::HopChannel() const {
  if (report_tick_ == 0) {
    return std::nullopt;  // B has never answered a ping, so it may not understand envelopes.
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
  // The maximum picks a relay if either stream has one, because a direct path has the ID 0.
  PathStatus out{.lossy = reported_lossy_ || Since(lossy_at_) <= memory_,
                 .via = std::max(chosen_[0].via, chosen_[1].via)};
  // POST requests also bridge the time in which a stream is reopened. Only their lasting use
  // counts, or each reconnection would be reported to the operator as a broken link.
  out.bypassed = out.via != raft::kNoMember || Since(direct_at_) > memory_;
  out.unsteady = delayed_ || Since(late_at_) <= steady_;
  out.congested = congested_;
  if (!round_trips_.empty()) {
    out.round_trip = std::ranges::min(round_trips_);
  }
  return out;
}

}  // namespace mainstay::transport
