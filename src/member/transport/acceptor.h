// Acceptor: serves the requests that arrive on the peer port.
//
// Role        rafthttp's paths are answered here; everything else is the host's (Host::OnCall).
// Threads     The loop's.
// Errors      As docs/peer-protocol.md lists them: a stock etcd ends its server at a 403 or 410, so
//             only a removed member gets one.
// Limits      kCallsMax calls at a time, kCallBytesMax of body each, kCallTimeout for the answer;
//             kFrameBytesMax for a message.
#pragma once

#include <memory>
#include <string_view>

#include "member/transport/link_context.h"
#include "member/transport/links.h"
#include "member/transport/snapshot_receiver.h"
#include "net/http/http.h"

namespace mainstay::transport {

inline constexpr std::chrono::nanoseconds kCallTimeout = std::chrono::seconds(30);
// For kHashKvPath instead.
inline constexpr std::chrono::nanoseconds kHashCallTimeout = std::chrono::minutes(15);

class Acceptor : public net::Handler {
 public:
  // From here on requests are served; before and after they get 503. Both outlive the other call.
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
  // Checks the receiver and the sender of a message that came by POST.
  SnapshotReceiver::Refusal CheckMessage(const raft::Message& message) const;
  // Also learns how to reach a sender that is no member yet. False: refused, and answered.
  bool Admit(net::Stream& stream);
  // Returns false, after responding with an error, unless the host admits the history of the sender.
  bool AdmitHistory(net::Stream& stream);

  Links* links_ = nullptr;
  ClusterId cluster_{};
  size_t calls_ = 0;
  // Every snapshot that is being received holds a share.
  const std::shared_ptr<char> snapshots_ = std::make_shared<char>();
};

// "text\n" as Go's http.Error writes it, with the cluster's id.
void RespondError(net::Stream& stream, int status, std::string_view text, ClusterId cluster);

}  // namespace mainstay::transport
