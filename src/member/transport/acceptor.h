// Acceptor is the HTTP handler for all requests that arrive on the peer port.
//
// Role        It serves the rafthttp paths itself (streams, messages, snapshots and probes), and
//             passes all other requests to Host::OnCall().
// Threads     All methods run on the "peer" event loop.
// Errors      docs/internals/peer-protocol.md lists the HTTP errors. An etcd member shuts down when
//             it receives status 403 or 410, so these two are sent only to a member that has been
//             removed.
// Limits      Host::OnCall() handles at most kCallsMax requests at once. Each of them may have a
//             body of up to kCallBytesMax bytes, and times out after kCallTimeout. A Raft message
//             may have up to kFrameBytesMax bytes.
#pragma once

#include <memory>
#include <string_view>

#include "member/transport/link_context.h"
#include "member/transport/links.h"
#include "member/transport/snapshot_receiver.h"
#include "net/http/http.h"

namespace mainstay::transport {

// How long Host::OnCall() may take to respond to a peer's request, such as GET /version. After
// that, the peer gets status 503.
inline constexpr std::chrono::nanoseconds kCallTimeout = std::chrono::seconds(30);
// The timeout that replaces kCallTimeout for GET /members/hashkv. That request takes much longer,
// because it reads the whole store.
inline constexpr std::chrono::nanoseconds kHashCallTimeout = std::chrono::minutes(15);

class Acceptor : public net::Handler {
 public:
  // Starts serving requests. Before Open() and after Close(), every request gets status 503.
  // `links` must stay valid until Close().
  void Open(Links& links) {
    links_ = &links;
    cluster_ = links.context().identity.cluster;
  }
  // Stops serving requests.
  void Close() { links_ = nullptr; }

  std::unique_ptr<net::StreamSink> OnRequest(net::Stream& stream) override;

 private:
  class MessageSink;
  class EnvelopeSink;
  class CallSink;
  std::unique_ptr<net::StreamSink> OpenStream(net::Stream& stream);
  std::unique_ptr<net::StreamSink> ReceiveSnapshot(net::Stream& stream);
  // Checks a Raft message that arrived in a POST request. Returns an HTTP error if the sender has
  // been removed from the cluster, or if the message is addressed to another member.
  SnapshotReceiver::Refusal CheckMessage(const raft::Message& message) const;
  // Returns true if the request's sender passes the version check, the cluster ID check and
  // AdmitLineage(). Otherwise responds with an error and returns false. If the sender is not a
  // known member yet, also records its URLs (Links::AddRemote()) so that Raft can reply.
  bool Admit(net::Stream& stream);
  // Returns true if the request's sender belongs to this member's lineage. Otherwise responds with
  // an error and returns false. This check keeps an old member from rejoining a cluster that was
  // restored without it.
  bool AdmitLineage(net::Stream& stream);

  Links* links_ = nullptr;
  ClusterId cluster_{};
  size_t calls_ = 0;
  // Counts the snapshots that are being received. Each SnapshotReceiver holds a copy of this
  // pointer, so the count is use_count() - 1.
  const std::shared_ptr<char> snapshots_ = std::make_shared<char>();
};

// Responds with a plain-text error in the format of Go's http.Error(), and adds the cluster ID
// header.
void RespondError(net::Stream& stream, int status, std::string_view text, ClusterId cluster);

}  // namespace mainstay::transport
