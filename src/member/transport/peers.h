// The seam between a member and the links to the other members.
//
//   Peers   what the member may ask of its links. rafthttp over net in production (network.h), the
//           simulated network in the simulator.
//   Host    what the links may ask of their member. Implemented by server::Member.
//
// Messages travel one way and may be lost, delayed or duplicated. The exception is kProp, which is
// never resent, because its entries would be applied twice. Calls are the HTTP requests that
// etcd's members send to each other on the peer port.
//
// Sources  docs/peer-protocol.md; etcd's rafthttp for the paths and the meaning of answers.
#pragma once

#include <chrono>
#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "absl/functional/any_invocable.h"

#include "base/common/buffer.h"
#include "base/common/http_status.h"
#include "base/common/status.h"
#include "base/common/types.h"
#include "base/env/byte_stream.h"
#include "base/env/clock.h"
#include "raft/types.h"

namespace mainstay::transport {

// The one call that takes as long as the store is large.
inline constexpr char kHashKvPath[] = "/members/hashkv";
// Responds with the member's claim about its history.
inline constexpr char kHistoryPath[] = "/mainstay/history";
// Begins the text with which a member of another history is refused.
inline constexpr char kHistoryMismatch[] = "history mismatch";
// True for the requests with which members find out whether they belong to the same history.
inline bool IsServedToAnyHistory(std::string_view path) {
  return path == kHistoryPath || path == "/members";
}

// One exchange: "GET /members/hashkv" with a JSON body, "POST /leases" with a protobuf one.
struct Call {
  std::string method = "GET";
  std::string path{};
  std::string content_type{};
  std::string body{};
  std::string authorization{};  // a client's token, passed on; empty: no such header
};
struct CallResponse {
  int status = kHttpOk;  // HTTP's
  std::string content_type{};
  std::string body{};
};
// Called once. An error (Unavailable, DeadlineExceeded) means that no answer arrived; the call may
// still have been executed.
using CallDone = absl::AnyInvocable<void(StatusOr<CallResponse>)>;

// A snapshot's image is an etcd database, which every member takes, or rows, which a member that
// knows them imports as they arrive.
enum class ImageForm : uint8_t { kDatabase, kRows };

// The links read one of the two, which waits for the disk, and keep it until the member has answered.
struct OutgoingImage {
  std::unique_ptr<ByteStream> database;
  std::unique_ptr<ByteStream> rows;
};

// Takes an image as it arrives. Thread "peer", one call at a time: the next one after `done`, which
// comes on any thread, and none after an error. Destroying it before Finish() abandons the image.
// Must not outlive Peers::Stop().
class ImageSink {
 public:
  using Done = absl::AnyInvocable<void(Status)>;
  virtual ~ImageSink() = default;
  virtual void Write(std::vector<Buffer> pieces, Done done) = 0;
  // The image is whole. `done` says whether the store accepted it, which goes to the sender.
  virtual void Finish(Done done) = 0;
};

// The member behind the links. All methods: thread "peer" (in the simulator: the network's step);
// none may block.
class Host {
 public:
  virtual ~Host() = default;
  // Returns this member's claim about its history, as one line of text for `peer`.
  virtual std::string HistoryClaimFor(MemberId peer) const = 0;
  // Judges the claim that came with a stream or a request; it is empty if `peer` sent none. The
  // links refuse that stream or request unless the result is OK. FailedPrecondition means another
  // history, and Unavailable means that the member has not decided yet.
  virtual Status AdmitHistory(MemberId peer, std::string_view claim) = 0;
  // Returns true if `peer` is not admitted now. The links then send it nothing that could change
  // its state, also on streams that are already open. It is cheap enough to call for each message.
  virtual bool Refuses(MemberId peer) const = 0;
  // A message of an authenticated member of this cluster. False: the inbox is full, the message is
  // dropped.
  virtual bool OnMessage(raft::Message message) = 0;
  // A leader's snapshot begins: `message` is a kSnap. An error refuses it.
  virtual StatusOr<std::unique_ptr<ImageSink>> OnSnapshot(raft::Message message,
                                                          ImageForm form) = 0;
  // The result of a Peers::SendSnapshot().
  virtual void OnSnapshotSent(MemberId to, bool ok) = 0;
  // Messages to `peer` could not be delivered.
  virtual void OnUnreachable(MemberId peer) = 0;
  // A stream from or to `peer` is up.
  virtual void OnConnected(MemberId peer) = 0;
  // The network itself says that `peer` is gone: its streams were reset and a new connection is
  // refused. Silence alone does not trigger this.
  virtual void OnDisconnected(MemberId peer) = 0;
  // A member of the cluster says that this one was removed from it.
  virtual void OnRemoved(MemberId by) = 0;
  // A call of another member (`from` = kNoMember: it did not say who it is). `done` once, any thread.
  virtual void OnCall(MemberId from, Call call, absl::AnyInvocable<void(CallResponse)> done) = 0;
};

struct PeerInfo {
  MemberId id;
  std::vector<std::string> peer_urls;
  friend bool operator==(const PeerInfo&, const PeerInfo&) = default;
};
// Who belongs to the cluster: this member, the others, and those that never come back.
struct Members {
  std::vector<PeerInfo> members;
  std::vector<MemberId> removed;
};

// The links. Threads: Start(), Stop(): the owner; everything else any; none blocks.
class Peers {
 public:
  virtual ~Peers() = default;
  // From here on `host` is called. REQUIRES: not started.
  virtual void Start(Host& host, ClusterId cluster, MemberId self, Members members) = 0;
  // When it returns no call into the host runs or will come; open Ask()s are answered with an error
  // before. Idempotent. Send(), SendSnapshot() and SetMembers() do nothing from then on.
  virtual void Stop() = 0;
  // The cluster has changed: links come and go.
  virtual void SetMembers(Members members) = 0;

  // Hands messages to the links, each by its `to`. What does not fit into a link's queue is dropped
  // and reported by Host::OnUnreachable(). No kSnap.
  virtual void Send(std::vector<raft::Message> messages) = 0;
  // Sends a kSnap with its image; Host::OnSnapshotSent() follows once.
  virtual void SendSnapshot(raft::Message message, OutgoingImage image) = 0;
  // An exchange with a member. `done` comes later, never from inside this call.
  virtual void Ask(MemberId to, Call call, std::chrono::nanoseconds timeout, CallDone done) = 0;
  // Returns since when `peer` has been heard from without a break, or kNever if it is silent or is
  // this member. Silence is noticed within an election timeout, and for an etcd peer within 5 s.
  virtual MonoTime ActiveSince(MemberId peer) const = 0;
};

}  // namespace mainstay::transport
