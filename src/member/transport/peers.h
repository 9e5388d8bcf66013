// The two interfaces between a member and the network that connects it to its peers:
//
// - Peers is the network as the member sees it. The production implementation is transport::Network
//   (network.h), and the simulator has its own.
// - Host is the member as the network sees it. The server implements it
//   (member/server/peer_host.h).
//
// The network carries Raft messages, snapshots and calls. A message is one-way and may be lost,
// delayed or duplicated. Only a proposal (kProp) is never resent, because its entries would be
// applied twice. A call is an HTTP request with a response, such as etcd's members also send to
// each other on the peer port.
//
// A history is the lineage of a cluster's data since its bootstrap or restore. Members exchange
// "history claims" so that members of different histories never form one cluster, even if their
// cluster IDs are equal. See docs/backups/histories.md.
//
// Sources     The paths and status codes follow etcd's rafthttp. See
//             docs/internals/peer-protocol.md.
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

// The path that returns a member's key-value hash. It is the only call whose duration grows with
// the size of the store.
inline constexpr char kHashKvPath[] = "/members/hashkv";
// The path that returns a member's history claim.
inline constexpr char kHistoryPath[] = "/mainstay/history";
// The start of the error text with which a member of another history is rejected.
inline constexpr char kHistoryMismatch[] = "history mismatch";
// Returns true for the paths that members use to compare their histories. These are served even to
// a member of another history.
inline bool IsServedToAnyHistory(std::string_view path) {
  return path == kHistoryPath || path == "/members";
}

// An HTTP request to another member, such as "GET /members/hashkv" with a JSON body or "POST
// /leases" with a protobuf body.
struct Call {
  std::string method = "GET";
  std::string path{};
  std::string content_type{};
  std::string body{};
  std::string authorization{};  // A client's auth token to forward. Empty omits the header.
};
struct CallResponse {
  int status = kHttpOk;  // The HTTP status code.
  std::string content_type{};
  std::string body{};
};
// Receives the result of a call, exactly once. An error (Unavailable or DeadlineExceeded) means
// that no response arrived, but the peer may still have executed the call.
using CallDone = absl::AnyInvocable<void(StatusOr<CallResponse>)>;

// The format in which a snapshot is sent. kDatabase is etcd's bbolt file, which every member
// accepts. kEntryStream is Mainstay's own format (store/snapshot/entry_stream.h), which the
// receiver can import as it arrives.
enum class SnapshotFormat : uint8_t { kDatabase, kEntryStream };

// A snapshot to send, in both formats. The network reads the one that the peer supports, and keeps
// it until the peer has responded. Reading may block on the disk.
struct SnapshotSource {
  std::unique_ptr<ByteStream> database;
  std::unique_ptr<ByteStream> entry_stream;
};

// Receives the data of an incoming snapshot. Its methods are called on the "peer" event loop, one
// at a time: the next call comes only after `done` has reported success. `done` may be called on
// any thread. Destroying the sink before Finish() abandons the snapshot. The sink must not outlive
// Peers::Stop().
class SnapshotSink {
 public:
  using Done = absl::AnyInvocable<void(Status)>;
  virtual ~SnapshotSink() = default;
  // Appends the next part of the snapshot.
  virtual void Write(std::vector<Buffer> chunks, Done done) = 0;
  // Called after the last Write(). `done` reports whether the store accepted the snapshot, and that
  // result is returned to the sender.
  virtual void Finish(Done done) = 0;
};

// The callbacks from the network to the member. They all run on the "peer" event loop (or in the
// simulator's network step) and must not block.
class Host {
 public:
  virtual ~Host() = default;
  // Returns this member's history claim, as one line of text to send to `peer`.
  virtual std::string HistoryClaimFor(MemberId peer) const = 0;
  // Checks the history claim that came with a stream or request from `peer`. `claim` is empty if
  // the peer sent none. The network rejects the stream or request unless this returns OK.
  // FailedPrecondition means that the peer belongs to another history, and Unavailable that this is
  // not known yet.
  virtual Status AdmitHistory(MemberId peer, std::string_view claim) = 0;
  // Returns true if `peer` has not passed the history check. The network then sends it nothing that
  // could change its state, even on streams that are already open. This is cheap enough to call for
  // each message.
  virtual bool Refuses(MemberId peer) const = 0;
  // Delivers a Raft message from a member of this cluster. Returns false if the member's queue is
  // full and the message was dropped.
  virtual bool OnMessage(raft::Message message) = 0;
  // Called when a snapshot starts to arrive. `message` has the type kSnap. Returns the sink for the
  // snapshot's data, or an error to reject the snapshot.
  virtual StatusOr<std::unique_ptr<SnapshotSink>> OnSnapshot(raft::Message message,
                                                          SnapshotFormat format) = 0;
  // Reports the result of Peers::SendSnapshot().
  virtual void OnSnapshotSent(MemberId to, bool ok) = 0;
  // Reports that messages to `peer` were dropped or may have been lost.
  virtual void OnUnreachable(MemberId peer) = 0;
  // Reports that a stream from or to `peer` has been established.
  virtual void OnConnected(MemberId peer) = 0;
  // Reports that the process of `peer` is down: its streams have closed and new connections are
  // refused. A peer that is merely silent does not trigger this.
  virtual void OnDisconnected(MemberId peer) = 0;
  // Reports that, according to the member `by`, this member has been removed from the cluster.
  virtual void OnRemoved(MemberId by) = 0;
  // Handles a call from another member. `from` is kNoMember if the caller did not identify itself.
  // `done` must be called once, on any thread.
  virtual void OnCall(MemberId from, Call call, absl::AnyInvocable<void(CallResponse)> done) = 0;
};

struct PeerInfo {
  MemberId id;
  std::vector<std::string> peer_urls;
  friend bool operator==(const PeerInfo&, const PeerInfo&) = default;
};
// The cluster membership: all current members, including this one, and the IDs of removed members.
struct Members {
  std::vector<PeerInfo> members;
  std::vector<MemberId> removed;
};

// The member's interface to the network. The owner calls Start() and Stop(). All other methods are
// thread-safe and do not block.
class Peers {
 public:
  virtual ~Peers() = default;
  // Starts connecting to the peers and calling `host`. REQUIRES: Start() has not been called
  // before.
  virtual void Start(Host& host, ClusterId cluster, MemberId self, Members members) = 0;
  // Stops the network. Unfinished calls fail before this returns, and the Host is not called
  // afterward. Send(), SendSnapshot() and SetMembers() then do nothing. It is safe to call Stop()
  // twice.
  virtual void Stop() = 0;
  // Updates the membership, which opens links to new members and closes those to removed ones.
  virtual void SetMembers(Members members) = 0;

  // Sends each message to the member in its `to` field. A message that does not fit in that link's
  // queue is dropped and reported through Host::OnUnreachable(). Use SendSnapshot() for kSnap
  // messages.
  virtual void Send(std::vector<raft::Message> messages) = 0;
  // Sends a kSnap message together with the snapshot's data. Host::OnSnapshotSent() reports the
  // result once.
  virtual void SendSnapshot(raft::Message message, SnapshotSource snapshot) = 0;
  // Sends `call` to the member `to`, and passes the result to `done` asynchronously.
  virtual void SendCall(MemberId to, Call call, std::chrono::nanoseconds timeout, CallDone done) = 0;
  // Returns since when `peer` has been continuously active, or kNever if it is silent or is this
  // member. Silence is detected within an election timeout, or within 5 s if the peer is etcd.
  virtual MonoTime ActiveSince(MemberId peer) const = 0;
};

}  // namespace mainstay::transport
