// Acceptor is the HTTP handler for all requests that arrive on the peer port.
//
// Role        It serves the rafthttp paths itself (streams, messages, snapshots and probes), and
//             passes all other requests to Host::OnCall().
// Threads     All methods run on the "peer" event loop.
// Errors      docs/internals/peer-protocol.md lists the HTTP errors. etcd shuts down when it
//             receives status 403 or 410, so these are sent only to a member that has been removed.
// Limits      At most kCallsMax calls run at once. Each may have a body of kCallBytesMax bytes and
//             take kCallTimeout. A Raft message may have kFrameBytesMax bytes.
#pragma once

#include <memory>
#include <string_view>

#include "member/transport/link_context.h"
#include "member/transport/links.h"
#include "member/transport/snapshot_receiver.h"
#include "net/http/http.h"

namespace mainstay::transport {

// How long the Host may take to respond to a call.
inline constexpr std::chrono::nanoseconds kCallTimeout = std::chrono::seconds(30);
// Replaces kCallTimeout for kHashKvPath, which reads the whole store.
inline constexpr std::chrono::nanoseconds kHashCallTimeout = std::chrono::minutes(15);

class Acceptor : public net::Handler {
 public:
  // Starts serving requests. Before Open() and after Close(), every request gets status 503.
  // `links` must stay valid until Close().
  void Open(Links& links) {
    links_ = &links;
    cluster_ = links.context().identity.cluster;
  }
  void Close() { links_ = nullptr; }

  std::unique_ptr<net::StreamSink> OnRequest(net::Stream& stream) override;

 private:
  class MessageSink;
  class CallSink;
  std::unique_ptr<net::StreamSink> OpenStream(net::Stream& stream);
  std::unique_ptr<net::StreamSink> ReceiveSnapshot(net::Stream& stream);
  // Rejects a POSTed message if its sender has been removed or it is addressed to another member.
  SnapshotReceiver::Refusal CheckMessage(const raft::Message& message) const;
  // Checks the sender's version, cluster ID and history, and remembers its URLs if it is not a
  // known member yet. If a check fails, responds with an error and returns false.
  bool Admit(net::Stream& stream);
  // Returns true if the Host accepts the sender's history. Otherwise responds with an error and
  // returns false.
  bool AdmitHistory(net::Stream& stream);

  Links* links_ = nullptr;
  ClusterId cluster_{};
  size_t calls_ = 0;
  // Each snapshot being received holds a copy of this pointer, so its use count tracks their
  // number.
  const std::shared_ptr<char> snapshots_ = std::make_shared<char>();
};

// Responds with a plain-text error in the format of Go's http.Error(), and adds the cluster ID
// header.
void RespondError(net::Stream& stream, int status, std::string_view text, ClusterId cluster);

}  // namespace mainstay::transport
