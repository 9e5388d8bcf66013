// HubStream connects a call to one stream of the watch hub (watch::Hub). It moves the hub's
// messages from the hub's thread to the call's event loop. The Watch, Lock and Election services
// use it.
//
// Threads     All methods and all listener callbacks run on the call's event loop.
// Ownership   The call's StreamHandler owns the HubStream, and usually is also its listener.
// Limits      The hub limits the bytes that a stream has in flight. A message counts toward that
//             limit until Drained() acknowledges it or the stream closes.
#pragma once

#include <memory>
#include <optional>

#include "api/rpc/call.h"
#include "base/common/buffer.h"
#include "base/common/error.h"
#include "store/watch/hub.h"

namespace mainstay::rpc {

// Receives the watch responses and errors that the watch hub (watch::Hub) sends on a HubStream.
class HubListener {
 public:
  virtual ~HubListener() = default;
  // Receives one encoded WatchResponse. The listener may destroy the stream inside this call.
  virtual void OnHubMessage(BufferChain body) = 0;
  // Reports that the watch hub has ended the stream with `error`. No further messages follow.
  virtual void OnHubFailed(Error error) = 0;
  // Reports that the watch hub has processed one of this stream's Create, Cancel or Progress
  // requests.
  virtual void OnHubRequestHandled() {}
};

class HubStream {
 public:
  // Opens a stream in the watch hub. `call` and `listener` must outlive this object. The listener
  // is not invoked after `call` has ended.
  HubStream(Call& call, HubListener& listener);
  HubStream(const HubStream&) = delete;
  HubStream& operator=(const HubStream&) = delete;
  ~HubStream();

  // Returns false if the watch hub was too busy to open the stream. The caller must then end the
  // call with kTooManyRequests.
  bool open() const { return id_.has_value(); }
  // Create(), Cancel() and Progress() each queue the corresponding watch request in the watch hub.
  // They return false if the hub is too busy, and the caller must then end the call with
  // kTooManyRequests.
  [[nodiscard]] bool Create(watch::CreateRequest request);
  [[nodiscard]] bool Cancel(int64_t watch_id);
  [[nodiscard]] bool Progress();
  // Tells the watch hub that `bytes` bytes of its messages have been written to the client or
  // otherwise consumed. The hub limits a stream's unacknowledged bytes, so this lets it send more.
  void Drained(size_t bytes);
  void DrainedAll() { Drained(undrained_); }

 private:
  class Sink;
  watch::Hub& hub_;
  std::shared_ptr<Sink> sink_;
  std::optional<watch::StreamId> id_;
  size_t undrained_ = 0;
};

}  // namespace mainstay::rpc
