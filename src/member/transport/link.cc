#include "member/transport/link.h"

#include <utility>

#include "base/common/coding.h"
#include "base/common/log.h"
#include "member/transport/envelope.h"

namespace mainstay::transport {

// The metrics of one peer. They are exported only while its Link exists.
struct Link::Metrics {
  Metrics(MetricRegistry& r, MemberId local, MemberId remote)
      : registry(r),
        both({{"Local", HexId(local.value())}, {"Remote", HexId(remote.value())}}),
        to({{"To", HexId(remote.value())}}),
        from({{"From", HexId(remote.value())}}) {}
  ~Metrics() {
    registry.Remove(kActive, both);
    for (const auto& [name, labels] : counters) {
      registry.Remove(name, labels);
    }
  }
  Counter& Add(const char* name, const char* help, const MetricLabels& labels) {
    counters.emplace_back(name, labels);
    return registry.AddCounter(name, help, labels);
  }

  static constexpr const char* kActive = "etcd_network_active_peers";
  MetricRegistry& registry;
  const MetricLabels both, to, from;
  std::vector<std::pair<const char*, MetricLabels>> counters;
  Gauge& active =
      registry.AddGauge(kActive, "The current number of active peer connections.", both);
  Counter& disconnected =
      Add("etcd_network_disconnected_peers_total", "The total number of disconnected peers.", both);
  Counter& sent_bytes =
      Add("etcd_network_peer_sent_bytes_total", "The total number of bytes sent to peers.", to);
  Counter& sent_failures = Add(
      "etcd_network_peer_sent_failures_total", "The total number of send failures from peers.", to);
  Counter& received_bytes = Add("etcd_network_peer_received_bytes_total",
                                "The total number of bytes received from peers.",
                                from);
  Counter& received_failures = Add("etcd_network_peer_received_failures_total",
                                   "The total number of receive failures from peers.",
                                   from);
};

Link::Link(const LinkContext& context, MemberId id, std::vector<std::string> urls, Kind kind)
    : context_(context),
      id_(id),
      kind_(kind),
      urls_(std::move(urls)),
      metrics_(std::make_unique<Metrics>(context.metrics, context.identity.self, id)),
      pipeline_(ref()),
      poster_(ref()),
      message_writer_(ref(), StreamType::kMessage),
      app_writer_(ref(), StreamType::kMsgAppV2) {
  picker_.Set(urls_);
  if (kind == Kind::kMember) {
    message_reader_.emplace(ref(), StreamType::kMessage);
    app_reader_.emplace(ref(), StreamType::kMsgAppV2);
    prober_.emplace(ref());
  }
}

Link::~Link() {
  // Each snapshot must get its one result, even if its transfer ends with the link. Raft sends a
  // follower no appends while it waits for that result.
  for (size_t i = 0; i < snapshots_.size(); ++i) {
    context_.host.OnSnapshotSent(id_, false);
  }
  context_.active.Erase(id_);
}

void Link::SetUrls(std::vector<std::string> urls) {
  // This is called at each change of the membership. Setting the same URLs again would abort the
  // dials in progress, and forget which URL works.
  if (urls == urls_) {
    return;
  }
  urls_ = std::move(urls);
  picker_.Set(urls_);
  refused_ = 0;
  if (kind_ == Kind::kMember) {
    // Try the new URLs at once, instead of waiting for a dial to an old one to time out. A stream
    // that is up stays as it is.
    message_reader_->Dial();
    app_reader_->Dial();
  }
}

// An envelope never falls back to another channel. A ping would then vouch for a channel that it
// has not tested. A peer of another lineage (Host::Refuses()) gets none. A stream carries envelopes
// only if its reader understands them, because etcd would take them for Raft messages.
void Link::SendEnvelope(raft::Message& envelope) {
  if (context_.host.Refuses(id_)) {
    return;
  }
  const Channel channel = ChannelOf(envelope);
  StreamWriter& writer = channel == Channel::kAppends ? app_writer_ : message_writer_;
  if (channel == Channel::kPosts) {
    // Post unless an open stream shows that the peer does not understand envelopes, as with etcd.
    // Without a stream, the peer's program is unknown, and a POST may be the only way to reach it.
    // A peer that lacks envelopes responds with 404.
    if (!writer.up() || writer.takes_envelopes()) {
      poster_.Offer(envelope);
    }
  } else if (writer.takes_envelopes() && !writer.Offer(envelope)) {
    metrics_->sent_failures.Add();
  }
}

// Appends have a stream of their own, so that large entries do not delay heartbeats and votes.
void Link::Send(raft::Message message) {
  if (IsEnvelope(message)) {
    return SendEnvelope(message);
  }
  if (context_.host.Refuses(id_)) {
    // The peer belongs to another lineage, and its log must not be mixed with this member's.
    return OnDropped(1);
  }
  const bool taken = message.type == raft::MessageType::kApp && app_writer_.up()
                         ? app_writer_.Offer(message)
                     : message_writer_.up() ? message_writer_.Offer(message)
                                            : pipeline_.Offer(message);
  if (!taken) {
    MS_LOG(kDebug, "dropped internal Raft message since sending buffer is full")
        .Str("message-type", raft::MessageTypeName(message.type))
        .Hex("remote-peer-id", id_.value());
    OnDropped(1);
  }
}

void Link::Flush() {
  reported_unreachable_ = false;
  message_writer_.Flush();
  app_writer_.Flush();
  poster_.Flush();
}

void Link::SendSnapshot(raft::Message message, SnapshotSource snapshot) {
  // Each transfer holds a snapshot of the store open, so stuck ones must not pile up. A peer of
  // another lineage must not have its data replaced. Raft tries again after the failure.
  if (snapshots_.size() >= kSnapshotsMax || context_.host.Refuses(id_)) {
    return context_.host.OnSnapshotSent(id_, false);
  }
  const uint64_t number = ++last_snapshot_;
  snapshots_[number] = std::make_unique<SnapshotSender>(
      ref(), std::move(message), std::move(snapshot), [this, number](const std::string& failure) {
        // The sender is running this callback, so it must live until the callback returns.
        const std::unique_ptr<SnapshotSender> over = std::move(snapshots_[number]);
        snapshots_.erase(number);
        if (!failure.empty()) {
          OnDropped(1);
        }
        context_.host.OnSnapshotSent(id_, failure.empty());
      });
}

void Link::Tick() {
  message_writer_.SendHeartbeat();
  app_writer_.SendHeartbeat();
  if (kind_ == Kind::kMember) {
    message_reader_->CheckSilence();
    app_reader_->CheckSilence();
  }
}

std::unique_ptr<net::StreamSink> Link::Attach(StreamType type, net::Stream& stream) {
  // Reset all backoffs so that this member reconnects to the peer immediately. The peer has just
  // connected to this member, so an earlier problem, such as a bad certificate, has probably been
  // fixed.
  for (const net::Url& url : picker_.InOrder()) {
    context_.streams.ResetBackoff(url);
    context_.posts.ResetBackoff(url);
  }
  message_reader_->ResetBackoff();
  app_reader_->ResetBackoff();
  return (type == StreamType::kMessage ? message_writer_ : app_writer_).Attach(stream);
}

void Link::OnStreamUp(const char* field, const char* what) {
  MS_LOG(kInfo, "established TCP streaming connection with remote peer")
      .Str(field, what)
      .Hex("local-member-id", context_.identity.self.value())
      .Hex("remote-peer-id", id_.value());
  refused_ = 0;
  ++streams_up_;
  UpdateActive("");
  reported_connected_ = true;
  context_.host.OnConnected(id_);
}

void Link::OnStreamDown(const char* field, const char* what, const std::string& reason) {
  MS_LOG(kWarn, "lost TCP streaming connection with remote peer")
      .Str(field, what)
      .Hex("local-member-id", context_.identity.self.value())
      .Hex("remote-peer-id", id_.value())
      .Error(reason);
  --streams_up_;
  UpdateActive(reason);
}

// Marks the peer as active if at least one incoming stream is up, and as inactive otherwise.
// Outgoing streams do not count, because the peer's kernel can keep them open for hours after the
// peer's process has frozen.
void Link::UpdateActive(const std::string& reason) {
  const bool active = message_reader_->up() || app_reader_->up();
  if (std::exchange(active_, active) == active) {
    return;
  }
  metrics_->active.Set(active ? 1 : 0);
  if (active) {
    context_.active.Set(id_, context_.loop.clock().Now());
    MS_LOG(kInfo, "peer became active").Hex("peer-id", id_.value());
    return;
  }
  context_.active.Erase(id_);
  MS_LOG(kWarn, "peer became inactive (message send to peer failed)")
      .Hex("peer-id", id_.value())
      .Error(reason);
  metrics_->disconnected.Add();
}

void Link::OnSent(size_t bytes) {
  metrics_->sent_bytes.Add(static_cast<double>(bytes));
}

void Link::OnDropped(size_t count) {
  metrics_->sent_failures.Add(static_cast<double>(count));
  // One report makes Raft slow down and probe the peer. Further ones would only add load.
  if (!std::exchange(reported_unreachable_, true)) {
    context_.host.OnUnreachable(id_);
  }
}

void Link::OnMessages(Channel channel, std::vector<raft::Message> messages, size_t bytes) {
  // Report the bytes even if they complete no message. A channel that is busy with one large
  // message would otherwise look broken.
  context_.host.OnData(id_, channel, bytes);
  metrics_->received_bytes.Add(static_cast<double>(bytes));
  for (raft::Message& message : messages) {
    // A message for another member can arrive if this member has taken over its address. An
    // envelope must name the peer as its sender, because the Router trusts that field. A Raft
    // message need not, because Raft forwards some in the name of others.
    if (message.to != context_.identity.self || (IsEnvelope(message) && message.from != id_)) {
      metrics_->received_failures.Add();
      MS_LOG(kWarn, "rejected Raft message to mismatch member")
          .Hex("local-member-id", context_.identity.self.value())
          .Hex("mismatch-member-id", message.to.value());
      continue;
    }
    if (context_.host.OnMessage(std::move(message))) {
      continue;
    }
    metrics_->received_failures.Add();
    // A line for each message would add to the overload. The first drop is logged, and then every
    // thousandth, which is a round number.
    if (dropped_inbound_++ % 1000 == 0) {
      MS_LOG(kWarn,
             "dropped internal Raft message since receiving buffer is full (overloaded network)")
          .Hex("local-member-id", context_.identity.self.value())
          .Hex("remote-peer-id", id_.value())
          .Unsigned("dropped", dropped_inbound_);
    }
  }
}

void Link::OnRefused() {
  // Report the peer as down only if all of its URLs refuse connections and all streams have closed.
  // Refused connections alone are not enough, because a member that is shutting down closes its
  // listener while its streams are still in use. A follower may campaign early on this report, so a
  // false one could depose a working leader. The report is made once for each loss of contact, and
  // not for a peer that was never reached.
  if (++refused_ >= picker_.size() && streams_up_ == 0 &&
      std::exchange(reported_connected_, false)) {
    MS_LOG(kWarn, "peer is down: its streams are closed and it refuses connections")
        .Hex("remote-peer-id", id_.value());
    context_.host.OnDisconnected(id_);
  }
}

}  // namespace mainstay::transport
