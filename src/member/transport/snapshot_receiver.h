// SnapshotReceiver handles the POST request in which a peer sends a snapshot. It decodes the Raft
// message at the start of the body, and streams the rest to the member's SnapshotSink.
//
// Threads     All methods run on the "peer" event loop.
// Limits      The Raft message may have up to kSnapshotMessageMax bytes. The receiver stops reading
//             from the socket while kSnapshotBufferBytes of data are waiting to be passed to the
//             SnapshotSink.
#pragma once

#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "member/transport/acceptor.h"
#include "member/transport/stream_codec.h"
#include "net/http/http.h"
#include "net/io/loop_gate.h"

namespace mainstay::transport {

// The Raft message is collected in memory. Unlike the data that follows it, it is normally small.
// The limit keeps a false length from using up memory, and is the same as etcd's.
inline constexpr uint64_t kSnapshotMessageMax = 64 << 20;
// The network can be faster than the disk. Without this limit, the snapshot would pile up in
// memory. The size is a round choice. A larger one would allow larger writes, and hold more memory.
inline constexpr size_t kSnapshotBufferBytes = 1 << 20;

class SnapshotReceiver : public net::StreamSink {
 public:
  // `acceptor` must outlive the receiver.
  SnapshotReceiver(Acceptor& acceptor, net::Stream& stream);
  ~SnapshotReceiver() override;

  void OnBody(Buffer data) override;
  void OnEnd() override;
  void OnClosed() override;

 private:
  void ReadMessage();
  void WriteNext();
  void Written(const Status& status);
  void Complete();
  void OnInstallResult(const Status& status);
  void Fail(int status, std::string_view text);

  Acceptor& acceptor_;
  net::Stream& stream_;
  const SnapshotFormat format_;
  const MonoTime began_;
  enum class State : uint8_t { kLength, kMessage, kSnapshotData, kInstalling, kOver };
  State state_ = State::kLength;
  ByteCollector head_;
  raft::Message message_;
  std::unique_ptr<SnapshotSink> sink_;
  bool writing_ = false;
  uint64_t snapshot_bytes_ = 0;
  std::optional<SnapshotMetrics> metrics_;
  // Received snapshot data that has not been passed to SnapshotSink::Write() yet.
  std::vector<Buffer> waiting_;
  size_t waiting_bytes_ = 0;
  bool complete_ = false;  // True once the whole request has arrived.
  // Brings the results of `sink_` to the event loop, and discards them once the request has ended.
  const std::shared_ptr<net::LoopGate> gate_;
};

}  // namespace mainstay::transport
