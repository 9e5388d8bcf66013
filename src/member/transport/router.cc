// router.h explains the relay and its invariants I1 to I3. path_selector.h has the details of
// pings, the search for a detour, and resting. The rules below use these results of PathSelector:
//   - Responds(): the peer's pings are arriving right now, so some path works.
//   - Silent(): the peer has not been heard for an election timeout, or three during congestion.
//   - Troubled(): a stream in either direction has recently been silent or bypassed.
//   - MayHaveLost(): the link is Troubled(), or a connection has just been lost or replaced.
//   - Calm(): nothing has been wrong with the link for three election timeouts.
//   - Searches(): the streams may be broken, so this tick's ping must try all paths.
//   - HopChannel(): a working direct channel for one hop of relayed traffic, if there is one. It is
//     never the stream for heartbeats, which relayed appends would delay.
// Host::Refuses() is true for a peer that has failed its latest lineage check (I3).
#include "member/transport/router.h"

#include <algorithm>
#include <array>
#include <atomic>
#include <map>
#include <set>
#include <string>
#include <tuple>
#include <utility>
#include <vector>

#include "base/common/check.h"
#include "base/common/log.h"
#include "base/common/mutex.h"
#include "base/wire/parse.h"
#include "member/transport/envelope.h"
#include "member/transport/link_context.h"
#include "member/transport/path_selector.h"
#include "proto/mainstay/peer.pb.h"
#include "raft/codec.h"

namespace mainstay::transport {
namespace {

// With a wrong MTU, a channel passes small pings but no entries, so the traffic would return to it
// and get stuck again. A padded ping exposes that. It is larger than a jumbo frame.
constexpr std::array<char, 10'000> kPingPadding{};
// Bounds the work and the memory for parsing a header. A real one is far smaller.
constexpr size_t kEnvelopeHeaderBytesMax = 64 << 10;
// A call with a larger body travels with the appends, so that it cannot delay heartbeats. The round
// number is ample for a lease renewal, which must not wait behind appends.
constexpr size_t kSmallBodyBytesMax = 1024;
// The pause before a lease renewal that may have been lost is sent again. After a single tick, the
// renewal may have been under way for almost no time.
constexpr int64_t kRepeatTicks = 2;
// A member is idle, and may rest, after it has sent nothing but heartbeats for this many election
// timeouts. Resting saves processor time but delays a detour, so a short gap between requests must
// not start it.
constexpr int64_t kIdleElectionTimeouts = 2;
// A report counts as recent for this many election timeouts. That outlasts the search for a detour,
// so a cut link does not void the report. Without an expiry, the last report of a dead peer would
// keep its free space and its need for a relay in effect.
constexpr int64_t kRecentElectionTimeouts = 3;
// A member is "starved" if it is short of processor time. It then has long pauses at irregular
// intervals, so each pause counts for this many election timeouts more than other signs do.
constexpr int64_t kStarvedElectionTimeouts = 2;
// Durations in a peer's report are cut to this, which is far from an overflow.
constexpr member::Span kReportedSpanMax = std::chrono::hours(1);

Channel StreamForBody(const Buffer& body) {
  return body.size() <= kSmallBodyBytesMax ? Channel::kMessages : Channel::kAppends;
}

void WritePlaces(const raft::PlaceState& state, PlaceReport& out) {
  out.set_directory_id(state.directory.id);
  out.set_standing(static_cast<uint32_t>(state.directory.standing));
  out.set_config_index(state.config_index.value());
  for (const auto& [id, place] : state.places.members) {
    PlaceReport::Place& added = *out.add_places();
    added.set_member_id(id.value());
    added.set_directory_id(place.directory);
    added.set_reserved(place.reserved);
  }
}

raft::PlaceState ReadPlaces(const PlaceReport& in) {
  raft::PlaceState state{.directory = {in.directory_id()},
                         .config_index = Index(in.config_index())};
  if (in.standing() == static_cast<uint32_t>(raft::Standing::kPlaced)) {
    state.directory = {in.directory_id(), raft::Standing::kPlaced, state.config_index};
  } else if (in.standing() == static_cast<uint32_t>(raft::Standing::kRecovering)) {
    state.directory.standing = raft::Standing::kRecovering;
  }
  for (const PlaceReport::Place& place : in.places()) {
    state.places.members[MemberId(place.member_id())] = {place.directory_id(), place.reserved()};
  }
  return state;
}

void WriteReport(const member::Report& report, PeerReport& out) {
  const auto& [fitness, space, places] = report;
  out.set_unfit(fitness.unfit);
  out.set_recently_faulty(fitness.recently_faulty);
  out.set_clean_quorum(fitness.clean_quorum);
  out.set_relayed(fitness.relayed);
  out.set_quorum_without_leader(fitness.quorum_without_leader);
  out.set_dials_all(fitness.dials_all);
  out.set_delay_ns(static_cast<uint64_t>(fitness.delay.count()));
  if (fitness.round_trip) {
    out.set_round_trip_ns(static_cast<uint64_t>(fitness.round_trip->count()));
  }
  out.set_quota_bytes(space.quota_bytes);
  out.set_disk_limit(space.disk_limit);
  out.set_current_disk_limit(space.current_disk_limit);
  out.set_put_cost_max(space.put_cost_max);
  out.set_index_budget(space.index_budget);
  out.set_retention_ns(static_cast<uint64_t>(space.retention.count()));
  out.set_objection(space.objection);
  out.set_objection_kind(static_cast<uint32_t>(space.objection_kind));
  WritePlaces(places, *out.mutable_places());
}

// Durations are cut, so that calculations with them cannot overflow. The peers' disk limits and
// index budgets also limit this member's store. So a negative disk limit is raised to 0, and a
// missing index budget, which reads as 0, must not mean that no key fits.
member::Report ReadReport(const PeerReport& in) {
  const auto span = [](uint64_t ns) {
    return member::Span(std::min<uint64_t>(ns, kReportedSpanMax.count()));
  };
  return {.fitness = {.unfit = in.unfit(),
                      .recently_faulty = in.recently_faulty(),
                      .clean_quorum = in.clean_quorum(),
                      .relayed = in.relayed(),
                      .quorum_without_leader = in.quorum_without_leader(),
                      .dials_all = in.dials_all(),
                      .delay = span(in.delay_ns()),
                      .round_trip = in.has_round_trip_ns() ? std::optional(span(in.round_trip_ns()))
                                                           : std::nullopt},
          .space = {.quota_bytes = in.quota_bytes(),
                    .disk_limit = std::max<int64_t>(in.disk_limit(), 0),
                    .current_disk_limit = in.current_disk_limit(),
                    .put_cost_max = in.put_cost_max(),
                    .retention = span(in.retention_ns()),
                    .objection = in.objection(),
                    .index_budget = in.index_budget() > 0 ? in.index_budget() : member::kNoLimit,
                    .objection_kind = static_cast<member::ObjectionKind>(
                        in.objection_kind() <= UINT8_MAX ? in.objection_kind() : 0)},
          .places = ReadPlaces(in.places())};
}

// Returns true if a follower passes messages of this type on to the leader with `from` unchanged.
bool IsSentForOthers(raft::MessageType type) {
  using enum raft::MessageType;
  return type == kProp || type == kReadIndex || type == kTransferLeader;
}

bool IsHeartbeatTraffic(const raft::Message& message) {
  return message.type == raft::MessageType::kHeartbeat ||
         message.type == raft::MessageType::kHeartbeatResp;
}

class Router final : public Peers, private Host {
 public:
  explicit Router(RouterParams params)
      : p_(params),
        // The number 0 stands for an unknown process.
        process_(params.process | 1),
        bypassed_(p_.metrics.AddGauge("mainstay_peer_links_bypassed",
                                      "Number of peers that this member reaches only by a detour, "
                                      "because a link is broken.")),
        relayed_bytes_(p_.metrics.AddCounter(
            "mainstay_peer_relayed_bytes_total",
            "Bytes of Raft messages and calls that this member has relayed between two others.")) {}

  void Start(Host& host, ClusterId cluster, MemberId self, Members members) override;
  void Stop() override;
  void SetMembers(Members members) override;
  void Tick(const member::Report& report) override;
  void Send(std::vector<raft::Message> messages) override;
  void SendSnapshot(raft::Message message, SnapshotSource snapshot) override {
    p_.network.SendSnapshot(std::move(message), std::move(snapshot));
  }
  void SendCall(MemberId to, Call call, std::chrono::nanoseconds timeout, CallDone done) override;
  MonoTime ActiveSince(MemberId id) const override;
  PathStatus PathTo(MemberId id) const override;
  member::LatestReport ReportOf(MemberId id) const override;

 private:
  struct Peer {
    MemberId id;
    PathSelector paths;
    uint64_t process = 0;  // The process that has passed the lineage check, or 0.
    // The paths of the two streams' traffic, as the host and the log know them.
    std::array<Path, 2> applied_paths{Path::Direct(Channel::kMessages),
                                      Path::Direct(Channel::kAppends)};
    member::LatestReport latest{};
    // The ticks at which the peer's last report arrived, and at which it last said it was starved.
    int64_t reported_at = 0, starved_at = INT64_MIN;
  };
  // A call of this member that may travel in envelopes, and that has no response yet.
  struct OpenCall {
    MemberId to;
    uint64_t process;  // The process of `to` that was asked.
    Call call;
    MonoTime deadline;
    int64_t sent_at;  // A tick.
    CallDone done;
    bool dialed = false;  // True once the call has been sent over HTTP.
  };
  // What is left to do after `mu_` is released. The host and the network may call the router back,
  // which would deadlock under the lock.
  struct Output {
    std::vector<raft::Message> envelopes;
    std::vector<MemberId> rerouted;
  };

  // ---- Host
  bool OnMessage(raft::Message message) override;
  void OnData(MemberId id, Channel channel, size_t bytes) override {
    WithPaths(id, [channel, bytes](PathSelector& paths) {
      paths.OnData(Path::Direct(channel));
      paths.CountBytes(Path::Direct(channel), bytes);
    });
  }
  // A snapshot is sent as fast as its link allows, so it always counts as congestion. During
  // congestion, a path may be silent for longer, because a detour would only add more traffic.
  void OnSnapshotData() override {
    MutexLock lock(mu_);
    queue_seen_at_ = tick_;
  }
  // The network then waits longer before it replaces a silent stream. A new one would make Raft
  // send the queued data again, and make the congestion worse.
  bool Congested(MemberId id) const override {
    MutexLock lock(mu_);
    const auto peer = peers_.find(id);
    return peer != peers_.end() && peer->second.paths.Patient();
  }
  void OnEtcdStream(MemberId id) override {
    MutexLock lock(mu_);
    if (Peer* const peer = Find(id)) {
      // The peer may have been rolled back to etcd, and its last report then no longer applies.
      peer->latest = {.runs_etcd = true};
    }
  }
  // A lost or replaced connection may have held envelopes. OnInterrupted() makes TickCalls() repeat
  // the open lease renewals, which would otherwise wait for their deadlines.
  void OnUnreachable(MemberId id) override {
    WithPaths(id, [](PathSelector& paths) { paths.OnInterrupted(); });
    host_->OnUnreachable(id);
  }
  void OnConnected(MemberId id) override {
    WithPaths(id, [](PathSelector& paths) { paths.OnInterrupted(); });
    host_->OnConnected(id);
  }
  // The peer's process is gone, so its last pings must not keep it active or attract calls.
  void OnDisconnected(MemberId id) override {
    WithPaths(id, [](PathSelector& paths) { paths.OnRefused(); });
    host_->OnDisconnected(id);
  }
  std::string LineageClaimFor(MemberId id) const override { return host_->LineageClaimFor(id); }
  Status AdmitLineage(MemberId id, std::string_view claim) override {
    return host_->AdmitLineage(id, claim);
  }
  bool Refuses(MemberId id) const override { return host_->Refuses(id); }
  StatusOr<std::unique_ptr<SnapshotSink>> OnSnapshot(raft::Message message,
                                                     SnapshotFormat format) override {
    return host_->OnSnapshot(std::move(message), format);
  }
  void OnSnapshotSent(MemberId to, bool ok) override { host_->OnSnapshotSent(to, ok); }
  void OnRemoved(MemberId by) override { host_->OnRemoved(by); }
  void OnLineageRefused(MemberId id) override { host_->OnLineageRefused(id); }
  void OnUnknownCaller(const std::vector<std::string>& urls, bool same_cluster) override {
    host_->OnUnknownCaller(urls, same_cluster);
  }
  void OnCall(MemberId from, Call call, absl::AnyInvocable<void(CallResponse)> done) override {
    host_->OnCall(from, std::move(call), std::move(done));
  }

  Peer* Find(MemberId id) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mu_) {
    const auto found = peers_.find(id);
    return found != peers_.end() ? &found->second : nullptr;
  }
  // A sign of congestion counts for an election timeout, which bridges the gaps between such signs.
  bool IsRecent(int64_t tick) const ABSL_EXCLUSIVE_LOCKS_REQUIRED(mu_) {
    return tick >= tick_ - p_.election_ticks;
  }
  template <class Action>
  void WithPaths(MemberId id, Action action) {
    MutexLock lock(mu_);
    if (Peer* const peer = Find(id)) {
      action(peer->paths);
    }
  }
  void Track(const Members& members);
  void Pack(const Peer& to, Path path, EnvelopeHeader& header, Buffer payload, Output& out)
      ABSL_EXCLUSIVE_LOCKS_REQUIRED(mu_);
  void PackCall(const Peer& to, uint64_t id, OpenCall& open, Output& out)
      ABSL_EXCLUSIVE_LOCKS_REQUIRED(mu_);
  void ApplyPathChange(Peer& peer, Output& out) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mu_);
  EnvelopeHeader NextPing(const Peer& to, const member::Report& report, MonoTime now) const
      ABSL_EXCLUSIVE_LOCKS_REQUIRED(mu_);
  // Returns true if all links of this member count as congested.
  bool NoteCongestion(MonoTime now) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mu_);
  void Emit(Output out);
  void Search(MemberId id, const member::Report& report, MonoTime now, Output& out);
  void TickCalls(MonoTime now, Output& out);
  void Forward(raft::Message envelope, const EnvelopeHeader& header);
  bool Admit(const EnvelopeHeader& header, Path path);
  void OnPing(const EnvelopeHeader& header, Path path);
  bool Deliver(MemberId origin, const Buffer& payload);
  void Serve(const EnvelopeHeader& header, const Buffer& body);
  void Complete(MemberId from, uint64_t id, StatusOr<CallResponse> result);

  const RouterParams p_;
  const uint64_t process_;
  Gauge& bypassed_;
  Counter& relayed_bytes_;
  Host* host_ = nullptr;  // Start() sets it and `self_`.
  MemberId self_;
  std::atomic<bool> running_{false};
  std::atomic<bool> any_detour_{false};  // While it is false, Send() need not take `mu_`.
  std::atomic<bool> busy_{false};  // True if more than heartbeats were sent since the last tick.

  mutable Mutex mu_;
  int64_t tick_ ABSL_GUARDED_BY(mu_) = 0;
  MonoTime ticked_at_ ABSL_GUARDED_BY(mu_) = kNever;
  bool was_unfit_ ABSL_GUARDED_BY(mu_) = false;
  int64_t busy_at_ ABSL_GUARDED_BY(mu_) = 0;
  // The ticks until which this member is starved, at which it last saw a queue on a link, and at
  // which a peer last reported a queue.
  int64_t starved_until_ ABSL_GUARDED_BY(mu_) = INT64_MIN;
  int64_t queue_seen_at_ ABSL_GUARDED_BY(mu_) = INT64_MIN;
  int64_t queue_reported_at_ ABSL_GUARDED_BY(mu_) = INT64_MIN;
  std::map<MemberId, Peer> peers_ ABSL_GUARDED_BY(mu_);  // It is empty unless `running_` is set.
  // The calls that the host is serving, by the origin's process and its ID for the call.
  std::set<std::pair<uint64_t, uint64_t>> serving_ ABSL_GUARDED_BY(mu_);
  uint64_t last_call_ ABSL_GUARDED_BY(mu_) = 0;
  std::map<uint64_t, OpenCall> calls_ ABSL_GUARDED_BY(mu_);
};

// ---- Members

void Router::Start(Host& host, ClusterId cluster, MemberId self, Members members) {
  host_ = &host;
  self_ = self;
  running_ = true;
  Track(members);
  p_.network.Start(*this, cluster, self, std::move(members));
}

void Router::Stop() {
  std::map<uint64_t, OpenCall> calls;
  {
    MutexLock lock(mu_);
    running_ = false;
    peers_.clear();
    calls.swap(calls_);
  }
  p_.network.Stop();
  for (auto& [id, open] : calls) {
    open.done(Unavailable("the member has stopped"));
  }
}

void Router::SetMembers(Members members) {
  Track(members);
  p_.network.SetMembers(std::move(members));
}

void Router::Track(const Members& members) {
  MutexLock lock(mu_);
  std::erase_if(peers_, [&members](const auto& entry) {
    return std::ranges::count(members.members, entry.first, &PeerInfo::id) == 0;
  });
  for (const PeerInfo& member : members.members) {
    // After Stop(), no peer may return, because calls to it would never be completed.
    if (running_ && member.id != self_) {
      peers_.try_emplace(member.id, Peer{member.id, PathSelector(tick_, p_.election_ticks)});
    }
  }
}

// A peer that is heard only on a detour is active too. It would otherwise count as down, although
// it takes part in the quorum.
MonoTime Router::ActiveSince(MemberId id) const {
  if (const MonoTime since = p_.network.ActiveSince(id); since != kNever) {
    return since;
  }
  MutexLock lock(mu_);
  const auto peer = peers_.find(id);
  return peer != peers_.end() ? peer->second.paths.detour_heard_since() : kNever;
}

PathStatus Router::PathTo(MemberId id) const {
  const bool dialed = p_.network.ActiveSince(id) != kNever;
  MutexLock lock(mu_);
  const auto peer = peers_.find(id);
  PathStatus status = peer != peers_.end() ? peer->second.paths.status() : PathStatus();
  status.dialed = dialed;
  return status;
}

member::LatestReport Router::ReportOf(MemberId id) const {
  MutexLock lock(mu_);
  const auto peer = peers_.find(id);
  return peer != peers_.end() ? peer->second.latest : member::LatestReport();
}

// ---- Sending

// Addresses `header`, and adds an envelope to `out`. Adds none if the relay is out of reach. The
// payload is then lost, as it would be on a broken link.
void Router::Pack(const Peer& to, Path path, EnvelopeHeader& header, Buffer payload, Output& out) {
  MS_CHECK(!path.relayed() || path.via != to.id);  // A relay is a third member.
  const Peer* const hop = path.relayed() ? Find(path.via) : &to;
  if (hop == nullptr) {
    return;
  }
  const std::optional<Channel> channel = path.relayed() ? hop->paths.HopChannel() : path.channel;
  if (!channel) {
    return;
  }
  header.set_origin(self_.value());
  header.set_target(to.id.value());
  header.set_origin_process(process_);
  header.set_target_process(to.process);
  out.envelopes.push_back({.type = kEnvelopeType,
                           .to = hop->id,
                           .from = self_,
                           .extension = wire::Serialize(header),
                           .channel = static_cast<uint8_t>(*channel),
                           .payload = std::move(payload)});
}

void Router::Emit(Output out) {
  if (!out.envelopes.empty()) {
    p_.network.SendEnvelopes(std::move(out.envelopes));
  }
  // Messages may be stuck on the previous path. To the member, a switch therefore looks like a new
  // connection, after which it repeats its appends, reads and proposals without waiting for a
  // timeout.
  for (const MemberId id : out.rerouted) {
    host_->OnUnreachable(id);
    host_->OnConnected(id);
  }
}

void Router::Send(std::vector<raft::Message> messages) {
  if (!std::ranges::all_of(messages, IsHeartbeatTraffic)) {
    busy_.store(true, std::memory_order_relaxed);
  }
  if (any_detour_.load(std::memory_order_acquire)) {
    Output out;
    const size_t count = messages.size();
    std::erase_if(messages, [&](const raft::Message& message) {
      if (host_->Refuses(message.to)) {
        return false;  // The network drops the message and reports that.
      }
      const Channel stream =
          message.type == raft::MessageType::kApp ? Channel::kAppends : Channel::kMessages;
      MutexLock lock(mu_);
      const Peer* const peer = Find(message.to);
      if (peer == nullptr || peer->paths.For(stream).is_stream()) {
        return false;
      }
      EnvelopeHeader header;
      Pack(*peer, peer->paths.For(stream), header, raft::EncodeMessage(message).Flatten(), out);
      return true;
    });
    MS_CHECK_LE(out.envelopes.size() + messages.size(), count);  // I1
    Emit(std::move(out));
  }
  p_.network.Send(std::move(messages));
}

// ---- Pings

EnvelopeHeader Router::NextPing(const Peer& to, const member::Report& report, MonoTime now) const {
  const Ping ping = to.paths.NextPing(now);
  EnvelopeHeader header;
  EnvelopeHeader::Ping& out = *header.mutable_ping();
  out.set_tick(ping.tick);
  out.set_sent_ns(ping.sent.count());
  out.set_echo_ns(ping.echo.count());
  out.set_held_ns(ping.held.count());
  out.set_lossy(ping.lossy);
  out.set_resting(ping.resting);
  // A ping reports only what this member has seen itself. If it passed on the reports of others,
  // two members would keep each other congested forever.
  out.set_sees_queue(IsRecent(queue_seen_at_));
  out.set_starved(IsRecent(starved_until_));
  WriteReport(report, *out.mutable_report());
  for (const Path path : ping.working) {
    EnvelopeHeader::Path& added = *out.add_working();
    added.set_via(path.via.value());
    added.set_channel(static_cast<uint32_t>(path.channel));
  }
  return header;
}

// The links of a host share its queue, and an entry travels on several links. So a queue anywhere
// can delay any link: if A's uplink is full of data for C, only C sees the queue, but A's streams
// to B fall silent too. A starved member delays only its own links.
bool Router::NoteCongestion(MonoTime now) {
  // Only a pause of this length can make a path look broken.
  if (now - std::exchange(ticked_at_, now) > PatienceTicks(p_.election_ticks) * p_.heartbeat) {
    starved_until_ = tick_ + kStarvedElectionTimeouts * p_.election_ticks;
  }
  for (const auto& [id, peer] : peers_) {
    // A peer without a report may be etcd. It sends no pings, so all its data would look queued.
    queue_seen_at_ = peer.latest.report && peer.paths.SeesQueue() ? tick_ : queue_seen_at_;
  }
  return IsRecent(std::max({starved_until_, queue_seen_at_, queue_reported_at_}));
}

void Router::Tick(const member::Report& report) {
  const MonoTime now = p_.clock.Now();
  Output out;
  std::vector<MemberId> sought;
  {
    MutexLock lock(mu_);
    ++tick_;
    // Leader placement acts on a change of fitness, so that news must not wait for the end of a
    // rest.
    const bool has_news = std::exchange(was_unfit_, report.fitness.unfit) != report.fitness.unfit;
    if (busy_.exchange(false, std::memory_order_relaxed) || has_news) {
      busy_at_ = tick_;
    }
    bool resting = tick_ - busy_at_ > kIdleElectionTimeouts * p_.election_ticks;
    const bool congested = NoteCongestion(now);
    int bypassed = 0;
    for (auto& [id, peer] : peers_) {
      peer.paths.Tick(congested || IsRecent(peer.starved_at));
      ApplyPathChange(peer, out);
      peer.latest.recent &= tick_ - peer.reported_at <= kRecentElectionTimeouts * p_.election_ticks;
      bypassed += peer.paths.status().bypassed ? 1 : 0;
      // One link in trouble ends the rest on all links, because any of them may be needed for a
      // detour. The same holds if a peer uses a relay.
      resting = resting && peer.paths.Calm() && !peer.latest.needs_relay();
    }
    for (auto& [id, peer] : peers_) {
      if (!peer.paths.PlanPing(resting)) {
        continue;
      }
      EnvelopeHeader header = NextPing(peer, report, now);
      for (const Channel channel : {Channel::kMessages, Channel::kAppends, Channel::kPosts}) {
        // A ping in a POST costs a whole request, so only a search sends one.
        if (channel != Channel::kPosts || peer.paths.Searches()) {
          const size_t padding = peer.paths.Pads(channel) ? kPingPadding.size() : 0;
          Pack(peer, Path::Direct(channel), header, Buffer::Static({kPingPadding.data(), padding}),
               out);
        }
      }
      if (peer.paths.Searches()) {
        sought.push_back(id);
      }
    }
    bypassed_.Set(bypassed);
  }
  for (const MemberId id : sought) {
    Search(id, report, now, out);
  }
  TickCalls(now, out);
  Emit(std::move(out));
}

// Sends a ping to the member `id` through each other member. The ping carries the lineage claim,
// which a direct connection would have in its HTTP headers. The host is asked for it outside `mu_`.
void Router::Search(MemberId id, const member::Report& report, MonoTime now, Output& out) {
  std::string claim = host_->LineageClaimFor(id);
  MutexLock lock(mu_);
  const Peer* const peer = Find(id);
  if (peer == nullptr) {
    return;
  }
  EnvelopeHeader header = NextPing(*peer, report, now);
  header.mutable_ping()->set_lineage_claim(std::move(claim));
  for (const auto& [relay, unused] : peers_) {
    if (relay != id) {
      Pack(*peer, Path::Through(relay), header, {}, out);
    }
  }
}

void Router::OnPing(const EnvelopeHeader& header, Path path) {
  const EnvelopeHeader::Ping& in = header.ping();
  // Negative times from a faulty peer could overflow the subtractions in PathSelector.
  Ping ping{.tick = in.tick(),
            .sent = MonoTime(std::max<int64_t>(in.sent_ns(), 0)),
            .echo = MonoTime(std::max<int64_t>(in.echo_ns(), 0)),
            .held = std::chrono::nanoseconds(std::max<int64_t>(in.held_ns(), 0)),
            .lossy = in.lossy(),
            .resting = in.resting()};
  const MonoTime now = p_.clock.Now();
  Output out;
  {
    MutexLock lock(mu_);
    Peer* const peer = Find(MemberId(header.origin()));
    if (peer == nullptr) {
      return;
    }
    for (const EnvelopeHeader::Path& working : in.working()) {
      if (const MemberId via(working.via()); via == raft::kNoMember) {
        ping.working.push_back(Path::Direct(ChannelOf(working.channel())));
      } else if (via != peer->id && peers_.contains(via)) {
        // Only a third member can relay. This also bounds the paths that a peer can make up.
        ping.working.push_back(Path::Through(via));
      }
    }
    // A restarted peer counts its ticks from 0 again, so the old state would take all its pings for
    // outdated.
    if (std::exchange(peer->process, header.origin_process()) != header.origin_process()) {
      peer->paths = PathSelector(tick_, p_.election_ticks);
    }
    // Only the newest ping counts, so that an older one from a slower path cannot undo a report.
    if (peer->paths.OnPing(path, ping, now)) {
      peer->latest = {.report = ReadReport(in.report()), .recent = true};
      peer->reported_at = tick_;
      queue_reported_at_ = in.sees_queue() ? tick_ : queue_reported_at_;
      peer->starved_at = in.starved() ? tick_ : peer->starved_at;
    }
    // Otherwise the echo and the list of paths describe an earlier process of this member, or none.
    if (header.target_process() == process_) {
      peer->paths.OnEcho(ping, now);
    }
    ApplyPathChange(*peer, out);
  }
  Emit(std::move(out));
}

// Puts a change of the paths to `peer` into effect.
void Router::ApplyPathChange(Peer& peer, Output& out) {
  const std::array<Path, 2> paths{peer.paths.For(Channel::kMessages),
                                  peer.paths.For(Channel::kAppends)};
  if (std::exchange(peer.applied_paths, paths) == paths) {
    return;
  }
  any_detour_.store(
      std::ranges::any_of(peers_, [](const auto& entry) { return entry.second.paths.detoured(); }));
  // A return to the streams because the peer is silent must not be reported as a new connection.
  if (peer.paths.Responds()) {
    out.rerouted.push_back(peer.id);
  }
  if (const MemberId via = peer.paths.status().via; via != raft::kNoMember) {
    MS_LOG(kWarn, "the link to a peer is broken; sending through another member")
        .Hex("remote-peer-id", peer.id.value())
        .Hex("relay-member-id", via.value());
  } else if (peer.paths.detoured()) {
    MS_LOG(kWarn, "a stream to a peer is broken; sending POST requests instead")
        .Hex("remote-peer-id", peer.id.value());
  } else {
    MS_LOG(kInfo, "stopped bypassing the streams to a peer").Hex("remote-peer-id", peer.id.value());
  }
}

// ---- Receiving

bool Router::OnMessage(raft::Message message) {
  if (!IsEnvelope(message)) {
    return host_->OnMessage(std::move(message));
  }
  EnvelopeHeader header;
  // An envelope that is dropped on purpose yields true, because false reports a full receive queue.
  if (message.extension.size() > kEnvelopeHeaderBytesMax ||
      !wire::Parse(message.extension.view(), &header)) {
    MS_LOG(kWarn, "dropped a malformed envelope").Hex("from", message.from.value());
    return true;
  }
  // A peer of another lineage may still have an open stream. It is neither served nor used as a
  // relay.
  if (host_->Refuses(message.from)) {
    return true;
  }
  if (MemberId(header.target()) != self_) {
    Forward(std::move(message), header);
    return true;
  }
  const MemberId origin(header.origin());
  const Path path =
      origin == message.from ? Path::Direct(ChannelOf(message)) : Path::Through(message.from);
  if (!Admit(header, path)) {
    return true;
  }
  MS_CHECK(header.has_ping() || header.target_process() == process_);  // I3
  const Buffer& payload = message.payload;
  if (header.has_ping()) {
    OnPing(header, path);
  } else if (header.has_request()) {
    Serve(header, payload);
  } else if (header.has_response()) {
    const EnvelopeHeader::Response& response = header.response();
    Complete(origin, response.id(),
             CallResponse{response.status(), response.content_type(), std::string(payload.view())});
  } else {
    return Deliver(origin, payload);
  }
  return true;
}

void Router::Forward(raft::Message envelope, const EnvelopeHeader& header) {
  Output out;
  {
    MutexLock lock(mu_);
    const Peer* const target = Find(MemberId(header.target()));
    const std::optional<Channel> channel =
        target != nullptr ? target->paths.HopChannel() : std::nullopt;
    // Only the origin may ask for a relay (I2). The target relies on this check too, because it
    // cannot see who has sent the envelope to the relay. The sender must also be a member, so that
    // a removed one cannot reach the cluster through this relay.
    const bool comes_from_origin = MemberId(header.origin()) == envelope.from;
    if (!channel || !comes_from_origin || !peers_.contains(envelope.from)) {
      return;
    }
    relayed_bytes_.Add(static_cast<double>(envelope.payload.size()));
    envelope.from = self_;
    envelope.to = target->id;
    envelope.channel = static_cast<uint8_t>(*channel);
    out.envelopes.push_back(std::move(envelope));
  }
  Emit(std::move(out));
}

// Checks the origin of an envelope (I3). The network has checked only the last hop.
bool Router::Admit(const EnvelopeHeader& header, Path path) {
  const MemberId origin(header.origin());
  const bool refused = host_->Refuses(origin);
  {
    MutexLock lock(mu_);
    Peer* const peer = Find(origin);
    // Only a member is trusted to have checked the origin (see Forward()).
    const bool relay_is_unknown = path.relayed() && !peers_.contains(path.via);
    // The process 0 would match a peer whose process has not been checked yet.
    if (peer == nullptr || relay_is_unknown || header.origin_process() == 0) {
      return false;
    }
    if (!refused && header.origin_process() == peer->process) {
      peer->paths.OnData(path);
      // A ping need not name this process, because pings are how the origin learns its number.
      return header.has_ping() || header.target_process() == process_;
    }
  }
  // The process is new, or was refused. Only a ping can introduce it. The network has checked the
  // lineage of a direct ping. A relayed one carries a claim, which is checked here.
  return header.has_ping() &&
         (!path.relayed() || host_->AdmitLineage(origin, header.ping().lineage_claim()).ok());
}

// Passes the Raft message in an envelope to the member. Admit() has checked only `origin`, so the
// message must be its own. Otherwise A could send B a vote in the name of C.
bool Router::Deliver(MemberId origin, const Buffer& payload) {
  StatusOr<raft::Message> message = raft::DecodeMessage(payload);
  if (!message.ok() || message->to != self_ ||
      (message->from != origin && !IsSentForOthers(message->type))) {
    MS_LOG(kWarn, "dropped a malformed envelope").Hex("from", origin.value());
    return true;
  }
  return host_->OnMessage(*std::move(message));
}

// ---- Calls

// A lease renewal is urgent and may be repeated, so it never depends on an HTTP connection alone,
// which may have died unnoticed. Revision reads are frequent, and an envelope costs less. Other
// calls use envelopes only while the link is in trouble. All but renewals are sent once, in an
// envelope or over HTTP, because it may not be safe to execute them twice.
void Router::SendCall(MemberId to, Call call, std::chrono::nanoseconds timeout, CallDone done) {
  if (kStoreRoute.Matches(call.path) || kProcessRoute.Matches(call.path)) {
    // The first asks `to` for a snapshot, which cannot take a detour. The second asks which process
    // is at the address of `to`, whereas an envelope would reach the one that is connected.
    return p_.network.SendCall(to, std::move(call), timeout, std::move(done));
  }
  const bool prefers_envelope =
      kLeaseRenewRoute.Matches(call.path) || kRevisionReadsRoute.Matches(call.path);
  Output out;
  // The host may be used only between Start() and Stop(). A call to a peer of another lineage goes
  // over HTTP, where Caller lets only the calls that compare lineages pass.
  const bool refused = running_.load() && host_->Refuses(to);
  {
    MutexLock lock(mu_);
    const Peer* const peer = Find(to);
    // A peer whose process is unknown has sent no ping, and may be etcd.
    const bool takes_envelopes = peer != nullptr && peer->process != 0 && !refused;
    // Serve() would reject a larger call. Beyond either limit, the call goes over HTTP and is
    // subject to the limits there.
    const bool within_limits = calls_.size() < kCallsMax && call.body.size() <= kCallBytesMax;
    // Without pings from the peer, no path is known to work. The only attempt is then better spent
    // on HTTP, which at least reports a refused connection at once.
    const bool needs_detour = takes_envelopes && peer->paths.Troubled() && peer->paths.Responds();
    if (takes_envelopes && within_limits && (prefers_envelope || needs_detour)) {
      const uint64_t id = ++last_call_;
      OpenCall& open =
          calls_[id] = {to, peer->process, call, p_.clock.Now() + timeout, 0, std::move(done)};
      // If no envelope can be sent now, the call goes over HTTP below. It stays in `calls_`, so
      // that a renewal can still be repeated in an envelope. The first result completes it.
      done = [this, to, id](StatusOr<CallResponse> result) { Complete(to, id, std::move(result)); };
      if (peer->paths.Responds()) {
        PackCall(*peer, id, open, out);
      }
      open.dialed = out.envelopes.empty();
    }
  }
  if (out.envelopes.empty()) {
    p_.network.SendCall(to, std::move(call), timeout, std::move(done));
  }
  Emit(std::move(out));
}

void Router::PackCall(const Peer& to, uint64_t id, OpenCall& open, Output& out) {
  open.sent_at = tick_;
  EnvelopeHeader header;
  EnvelopeHeader::Request& request = *header.mutable_request();
  request.set_id(id);
  request.set_method(open.call.method);
  request.set_path(open.call.path);
  request.set_content_type(open.call.content_type);
  request.set_authorization(open.call.authorization);
  const Buffer body = Buffer::Copy(open.call.body);
  Pack(to, to.paths.For(StreamForBody(body)), header, body, out);
}

void Router::TickCalls(MonoTime now, Output& out) {
  std::vector<std::tuple<MemberId, uint64_t, Status>> failed;
  std::vector<std::tuple<MemberId, uint64_t, Call, std::chrono::nanoseconds>> to_dial;
  {
    MutexLock lock(mu_);
    for (auto& [id, open] : calls_) {
      const Peer* const peer = Find(open.to);
      const bool renews = kLeaseRenewRoute.Matches(open.call.path);
      if (open.deadline <= now) {
        failed.emplace_back(open.to, id, absl::DeadlineExceededError("timeout"));
      } else if (peer == nullptr || peer->process != open.process ||
                 (!renews && peer->paths.Silent())) {
        // No response will come from a process that has ended. A call to a silent peer is not
        // repeated, so it fails now instead of at its deadline. A renewal waits for a path.
        failed.emplace_back(open.to, id, Unavailable("the contact with the member was lost"));
      } else if (renews && peer->paths.MayHaveLost() && tick_ - open.sent_at >= kRepeatTicks) {
        // The lease may expire before this renewal's deadline, so it is repeated. While the peer
        // sends no pings, copies would only pile up on a dead path.
        if (peer->paths.Responds()) {
          PackCall(*peer, id, open, out);
        }
        // With a wrong MTU, all paths may be stuck behind entries while a small request passes. One
        // request suffices, because TCP retransmits it. One for each repetition would open ever
        // more connections.
        if (!std::exchange(open.dialed, true)) {
          to_dial.emplace_back(open.to, id, open.call, open.deadline - now);
        }
      }
    }
  }
  for (const auto& [to, id, error] : failed) {
    Complete(to, id, error);
  }
  for (auto& [to, id, call, timeout] : to_dial) {
    p_.network.SendCall(to, std::move(call), timeout,
                        [this, peer = to, number = id](StatusOr<CallResponse> result) {
                          if (result.ok()) {  // Otherwise an envelope may still bring the response.
                            Complete(peer, number, std::move(result));
                          }
                        });
  }
}

void Router::Complete(MemberId from, uint64_t id, StatusOr<CallResponse> result) {
  CallDone done;
  {
    MutexLock lock(mu_);
    const auto open = calls_.find(id);
    // A repeated call can have several responses, and only the member that was asked may respond.
    if (open == calls_.end() || open->second.to != from) {
      return;
    }
    done = std::move(open->second.done);
    calls_.erase(open);
  }
  done(std::move(result));
}

// Serves a call that has arrived in an envelope, with the same limits as for a call over HTTP. A
// detour would otherwise let a peer hold any number of calls and any amount of memory here.
void Router::Serve(const EnvelopeHeader& header, const Buffer& body) {
  const MemberId origin(header.origin());
  const EnvelopeHeader::Request& request = header.request();
  auto respond = [this, origin, process = header.origin_process(),
                  id = request.id()](const CallResponse& response) {
    const bool fits = response.body.size() <= kCallResponseBytesMax;
    EnvelopeHeader reply;
    reply.mutable_response()->set_id(id);
    reply.mutable_response()->set_status(fits ? response.status : kHttpTooLarge);
    reply.mutable_response()->set_content_type(response.content_type);
    const Buffer payload = fits ? Buffer::Copy(response.body) : Buffer();
    Output out;
    {
      MutexLock lock(mu_);
      serving_.erase({process, id});
      // A restarted origin numbers its calls from 1 again, and would take this response for the
      // answer to another call (I3).
      if (const Peer* const peer = Find(origin); peer != nullptr && peer->process == process) {
        Pack(*peer, peer->paths.For(StreamForBody(payload)), reply, payload, out);
      }
    }
    Emit(std::move(out));
  };
  size_t serving = 0;
  {
    MutexLock lock(mu_);
    if (!serving_.emplace(header.origin_process(), request.id()).second) {
      return;  // The origin has repeated a call that is still running.
    }
    serving = serving_.size();
  }
  if (serving > kCallsMax) {
    return respond({.status = kHttpUnavailable, .body = "too many requests\n"});
  }
  if (body.size() > kCallBytesMax) {
    return respond({.status = kHttpTooLarge, .body = "request body too large\n"});
  }
  host_->OnCall(origin,
                {request.method(), request.path(), request.content_type(), std::string(body.view()),
                 request.authorization()},
                respond);
}

}  // namespace

std::unique_ptr<Peers> NewRouter(RouterParams params) {
  return std::make_unique<Router>(params);
}

std::optional<raft::Message> MessageSentIn(const raft::Message& envelope) {
  EnvelopeHeader header;
  // Pings, requests and responses have a content in the header, and a Raft message has none. On the
  // second hop, `from` is the relay and differs from the origin.
  if (envelope.payload.empty() || !wire::Parse(envelope.extension.view(), &header) ||
      header.content_case() != EnvelopeHeader::CONTENT_NOT_SET ||
      MemberId(header.origin()) != envelope.from) {
    return std::nullopt;
  }
  StatusOr<raft::Message> message = raft::DecodeMessage(envelope.payload);
  return message.ok() ? std::optional(*std::move(message)) : std::nullopt;
}

}  // namespace mainstay::transport
