// SnapshotReceiver: POST /raft/snapshot, the other end of SnapshotSender: the message, then an etcd
// database image that goes straight to disk.
//
// Threads  The loop's; the image is written on the pool.
// Limits   The message: kSnapshotMessageMax. In memory: kSnapshotHeld bytes of the image; beyond
//          that the sender waits.
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "env/spooled_file.h"
#include "net/http.h"
#include "transport/link_context.h"
#include "transport/pool_runner.h"
#include "transport/stream_codec.h"

namespace mainstay::transport {

inline constexpr uint64_t kSnapshotMessageMax = 64 << 20;
inline constexpr size_t kSnapshotHeld = 1 << 20;

class SnapshotReceiver : public net::StreamSink {
 public:
  // `check` says whether the message may be taken: nothing, or an HTTP status and text. `context`
  // is asked for each time: null once the links are gone.
  struct Refusal {
    int status = 0;
    std::string text{};
  };
  using Check = std::function<Refusal(const raft::Message&)>;
  using Context = std::function<const LinkContext*()>;
  SnapshotReceiver(net::Stream& stream, Context context, Check check);
  ~SnapshotReceiver() override;

  void OnBody(Buffer data) override;
  void OnEnd() override;
  void OnClosed() override;

 private:
  struct Target;
  void ReadMessage();
  void WriteNext();
  void Complete();
  void Answered(const Status& status);
  void Fail(int status, std::string_view text);

  net::Stream& stream_;
  const Context find_context_;
  const Check check_;
  const ClusterId cluster_;
  const MonoTime began_;
  enum class State : uint8_t { kLength, kMessage, kImage, kInstalling, kOver };
  State state_ = State::kLength;
  ByteCollector head_;
  raft::Message message_;
  std::shared_ptr<Target> target_;
  std::unique_ptr<SnapshotMetrics> metrics_;
  std::vector<Buffer> waiting_;  // for the disk
  size_t waiting_bytes_ = 0;
  bool complete_ = false;  // the request has ended
  const std::shared_ptr<net::LoopGate> gate_;
  PoolRunner disk_;
};

}  // namespace mainstay::transport
