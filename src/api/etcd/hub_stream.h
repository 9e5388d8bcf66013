// HubStream connects a call to watch::Hub (the hub), which manages all watchers of this member. It
// moves watch responses from the hub's thread to the call's event loop. The Watch, Lock and
// Election services use it.
//
// Threads     All methods and all listener callbacks run on the call's event loop.
// Ownership   The call's StreamHandler owns the HubStream, and usually is also its listener.
// Limits      The hub limits the bytes that a stream has in flight. A message counts toward that
//             limit until Drained() acknowledges it or the stream closes.
#pragma once

#include <memory>
#include <optional>

#include "api/etcd/caller.h"
#include "api/rpc/call.h"
#include "base/common/buffer.h"
#include "base/common/error.h"
#include "store/watch/hub.h"

namespace mainstay::api {

// The callbacks through which a call's handler receives the responses and errors of its watch
// stream (HubStream).
class HubListener {
 public:
  virtual ~HubListener() = default;
  // Receives one encoded WatchResponse. The listener may destroy the stream inside this call.
  virtual void OnHubMessage(BufferChain body) = 0;
  // Receives one part of a large WatchResponse. See watch::StreamSink::SendPart().
  virtual void OnHubPart(BufferChain part, uint64_t /*bytes_left*/) {
    OnHubMessage(std::move(part));
  }
  // Reports that watch::Hub has ended the watch stream with `error`. No further messages follow.
  virtual void OnHubFailed(Error error) = 0;
  // Reports that watch::Hub has processed one request that was sent with HubStream::Create(),
  // Cancel() or Progress().
  virtual void OnHubRequestHandled() {}
};

class HubStream {
 public:
  // Opens a watch stream in watch::Hub. `call` and `listener` must outlive this object. The
  // listener is not invoked after `call` has ended. A watcher ends when `caller` may no longer read
  // its keys.
  HubStream(Call& call, Caller caller, HubListener& listener);
  HubStream(const HubStream&) = delete;
  HubStream& operator=(const HubStream&) = delete;
  ~HubStream();

  // Returns false if the constructor could not open the watch stream because watch::Hub was
  // overloaded. The caller must then end the call with kTooManyRequests.
  bool open() const { return id_.has_value(); }
  // These methods ask watch::Hub to create a watcher, cancel a watcher, or send a progress
  // notification. They return false if watch::Hub is overloaded. The caller must then end the call
  // with kTooManyRequests.
  [[nodiscard]] bool Create(watch::CreateRequest request);
  [[nodiscard]] bool Cancel(int64_t watch_id);
  [[nodiscard]] bool Progress();
  // Acknowledges `bytes` bytes of watch responses, after the caller has written them to the client
  // or no longer needs them. watch::Hub stops sending when too many bytes are unacknowledged.
  void Drained(size_t bytes);
  void DrainedAll() { Drained(undrained_); }

 private:
  class Sink;
  watch::Hub& hub_;
  std::shared_ptr<Sink> sink_;
  std::optional<watch::StreamId> id_;
  size_t undrained_ = 0;
};

}  // namespace mainstay::api
