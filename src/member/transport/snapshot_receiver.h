// SnapshotReceiver: the other end of SnapshotSender's POST: the message, then an image that goes to
// the member's ImageSink as it comes.
//
// Threads  The loop's.
// Limits   The message: kSnapshotMessageMax. In memory: kSnapshotHeld bytes of the image, and as
//          many at the sink; beyond that the sender waits.
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "member/transport/link_context.h"
#include "member/transport/stream_codec.h"
#include "net/http/http.h"
#include "net/io/loop_gate.h"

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
  SnapshotReceiver(net::Stream& stream, ImageForm form, Context context, Check check);
  ~SnapshotReceiver() override;

  void OnBody(Buffer data) override;
  void OnEnd() override;
  void OnClosed() override;

 private:
  void ReadMessage();
  void WriteNext();
  void Written(const Status& status);
  void Complete();
  void Answered(const Status& status);
  void Fail(int status, std::string_view text);

  net::Stream& stream_;
  const ImageForm form_;
  const Context find_context_;
  const Check check_;
  const ClusterId cluster_;
  const MonoTime began_;
  enum class State : uint8_t { kLength, kMessage, kImage, kInstalling, kOver };
  State state_ = State::kLength;
  ByteCollector head_;
  raft::Message message_;
  std::unique_ptr<ImageSink> sink_;
  bool writing_ = false;
  uint64_t image_bytes_ = 0;
  std::unique_ptr<SnapshotMetrics> metrics_;
  std::vector<Buffer> waiting_;  // for the sink
  size_t waiting_bytes_ = 0;
  bool complete_ = false;  // the request has ended
  const std::shared_ptr<net::LoopGate> gate_;
};

}  // namespace mainstay::transport
