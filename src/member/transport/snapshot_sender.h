// SnapshotSender sends one snapshot to a peer. It first asks the peer, with a GET request, whether
// it accepts a segment stream or needs etcd's bbolt file. It then POSTs the Raft message, followed
// by the snapshot's data.
//
// Invariants  I1 The request body never exceeds its announced length.
// Threads     All methods run on the "peer" event loop. The snapshot is read on the work pool.
// Errors      A rejection, a broken connection or a disk error is reported once, as text, to the
//             Done callback.
// Limits      The sender reads kSnapshotChunk bytes at a time, after the socket has accepted the
//             previous chunk. After the last byte it waits up to kSnapshotResponseTimeout, because
//             the peer may install the snapshot before it responds.
#pragma once

#include <memory>
#include <string>

#include "absl/functional/any_invocable.h"

#include "member/transport/link_part.h"
#include "net/io/loop_gate.h"

namespace mainstay::transport {

inline constexpr char kSnapshotPath[] = "/raft/snapshot";
inline constexpr char kSegmentsPath[] = "/mainstay/segments";
// The peer answers the query without any work, so this only has to cover a new connection.
inline constexpr std::chrono::nanoseconds kFormatQueryTimeout = std::chrono::seconds(10);
// If the work pool's queue is full, a read is submitted again after this pause. It is a round
// choice: a shorter one polls the pool more often, and a longer one leaves the link idle.
inline constexpr std::chrono::nanoseconds kFullPoolPause = std::chrono::milliseconds(20);
// One job on the work pool reads this much, which takes it a few milliseconds at most.
inline constexpr size_t kSnapshotChunk = 256 << 10;
// The peer may import a large store before it responds. Giving up sooner would start the whole
// transfer again.
inline constexpr std::chrono::nanoseconds kSnapshotResponseTimeout = std::chrono::hours(1);

class SnapshotSender : public Requester {
 public:
  // Called once with the result, which is an error text, or an empty string on success. The
  // callback may destroy the SnapshotSender.
  using Done = absl::AnyInvocable<void(const std::string& failure)>;
  // Starts the transfer.
  SnapshotSender(LinkRef link, raft::Message message, SnapshotSource snapshot, Done done);
  ~SnapshotSender() override;

  void OnDrained() override;
  void OnEnd(const net::Ended& ended) override;

 private:
  struct Source;
  void QueryFormat();
  void Begin(SnapshotFormat format);
  // Reads the next chunk on the work pool, and then calls OnRead() on the event loop. If the sender
  // is destroyed meanwhile, the read finishes but OnRead() is skipped.
  void ReadNext();
  void OnRead(size_t bytes);
  void Finish(std::string failure);

  const raft::Message message_;
  Done done_;
  // The snapshot in both formats, Mainstay's and etcd's. This field is cleared once the peer has
  // said which format it accepts.
  SnapshotSource offered_;
  const std::shared_ptr<Source> source_;
  const SnapshotMetrics metrics_;
  const MonoTime began_;
  uint64_t offset_ = 0;  // Snapshot bytes written to the request so far.
  net::LoopTimer start_;
  net::LoopTimer response_deadline_;
  bool reading_ = false;  // True from ReadNext() until OnRead().
  net::LoopTimer pool_retry_;
  // The work pool posts its results through this gate. The destructor closes it, so that a read
  // that ends later does not call into a destroyed object.
  const std::shared_ptr<net::LoopGate> gate_;
};

}  // namespace mainstay::transport
