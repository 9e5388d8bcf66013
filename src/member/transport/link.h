// Link manages all connections between this member and one peer. It corresponds to `peer` and
// `remote` in etcd's rafthttp.
//
// Role        A link to a cluster member has two Raft streams in each direction, and measures the
//             round-trip time (Prober). While the streams are down, it sends messages as POST
//             requests (Pipeline). A link to a server that is not a known member yet (a "remote")
//             uses only POST requests. As in etcd, it lets a member that lags behind answer a
//             leader whose addition it has not applied yet. A "channel" is one of the three ways
//             to the peer: either stream, or POST requests.
// Threads     All methods run on the "peer" event loop.
#pragma once

#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "member/transport/envelope_poster.h"
#include "member/transport/link_context.h"
#include "member/transport/pipeline.h"
#include "member/transport/prober.h"
#include "member/transport/snapshot_sender.h"
#include "member/transport/stream_reader.h"
#include "member/transport/stream_writer.h"
#include "member/transport/url_picker.h"

namespace mainstay::transport {

class Link : private LinkEvents {
 public:
  enum class Kind : uint8_t { kMember, kRemote };
  Link(const LinkContext& context, MemberId id, std::vector<std::string> urls, Kind kind);
  Link(const Link&) = delete;
  Link& operator=(const Link&) = delete;
  ~Link() override;

  Kind kind() const { return kind_; }
  void SetUrls(std::vector<std::string> urls);

  // Queues `message` for the peer, using the first of these routes that is available:
  // - the msgappv2 stream, for append messages only
  // - the general message stream
  // - a POST request
  //
  // If the route's queue is full, drops the message and calls Host::OnUnreachable(). For an
  // envelope, see Peers::SendEnvelopes().
  void Send(raft::Message message);
  // Writes the queued messages to the streams. Call it after a batch of Send() calls.
  void Flush();
  // Starts sending a snapshot. Host::OnSnapshotSent() reports the result.
  void SendSnapshot(raft::Message message, SnapshotSource snapshot);
  // Sends a keepalive frame on each idle outgoing stream, so that the peer's read timeout does not
  // expire, and checks the incoming streams for silence. Call this method at the interval
  // LinkTimes::heartbeat.
  void Tick();
  // Accepts the HTTP request with which the peer opens a Raft stream. In rafthttp the receiver
  // opens the stream, so this member then sends its Raft messages in the response body. Returns the
  // handler for the request's events. REQUIRES: kind() == kMember.
  std::unique_ptr<net::StreamSink> Attach(StreamType type, net::Stream& stream);
  UrlPicker& picker() { return picker_; }

 private:
  struct Metrics;
  void OnStreamUp(const char* field, const char* what) override;
  void OnStreamDown(const char* field, const char* what, const std::string& reason) override;
  void OnSent(size_t bytes) override;
  void OnDropped(size_t count) override;
  void OnMessages(Channel channel, std::vector<raft::Message> messages, size_t bytes) override;
  void OnRefused() override;
  LinkRef ref() { return {context_, id_, picker_, *this}; }
  void SendEnvelope(raft::Message& envelope);
  void UpdateActive(const std::string& reason);

  const LinkContext& context_;
  const MemberId id_;
  const Kind kind_;
  std::vector<std::string> urls_;
  UrlPicker picker_;
  const std::unique_ptr<Metrics> metrics_;
  int streams_up_ = 0;
  bool active_ = false;  // True while at least one incoming stream is up.
  // Number of consecutive connection attempts that failed with "connection refused".
  size_t refused_ = 0;
  // Set when this link calls Host::OnConnected(), and cleared when it calls Host::OnDisconnected().
  bool reported_connected_ = false;
  // True if Host::OnUnreachable() has been called since the last Flush(). This flag limits the
  // calls to one per batch of dropped messages.
  bool reported_unreachable_ = false;
  // The number of Raft messages from this peer that were dropped because this member's receive
  // queue was full.
  size_t dropped_inbound_ = 0;

  uint64_t last_snapshot_ = 0;
  std::map<uint64_t, std::unique_ptr<SnapshotSender>> snapshots_;
  Pipeline pipeline_;
  EnvelopePoster poster_;
  StreamWriter message_writer_, app_writer_;
  // The readers of the peer's two Raft streams, and the prober that measures the round-trip time.
  // They exist only if the peer is in the member list (Kind::kMember).
  std::optional<StreamReader> message_reader_, app_reader_;
  std::optional<Prober> prober_;
};

}  // namespace mainstay::transport
