// HubStream: one stream of the watch hub, delivered on the loop of the call that it serves.
//
// Threads     The call's loop.
// Ownership   Part of the call's StreamHandler, which is the listener or holds it.
// Limits      The hub's. What it sent counts against the stream until Drained() gives it back; the
//             rest goes back when the stream closes.
#pragma once

#include <memory>
#include <optional>

#include "api/rpc/call.h"
#include "base/common/buffer.h"
#include "base/common/error.h"
#include "store/watch/hub.h"

namespace mainstay::rpc {

class HubListener {
 public:
  virtual ~HubListener() = default;
  // One encoded WatchResponse. May close the stream.
  virtual void OnHubMessage(BufferChain body) = 0;
  // The hub has ended the stream; nothing follows.
  virtual void OnHubFailed(Error error) = 0;
  // The hub ran one more request of the stream.
  virtual void OnHubRequestHandled() {}
};

class HubStream {
 public:
  // `call` and `listener` outlive this; the listener hears nothing once the call has ended.
  HubStream(Call& call, HubListener& listener);
  HubStream(const HubStream&) = delete;
  HubStream& operator=(const HubStream&) = delete;
  ~HubStream();

  // False: the hub has too much to do; the call is to end with kTooManyRequests. The same holds for
  // requests that are not taken.
  bool open() const { return id_.has_value(); }
  [[nodiscard]] bool Create(watch::CreateRequest request);
  [[nodiscard]] bool Cancel(int64_t watch_id);
  [[nodiscard]] bool Progress();
  // So many bytes of its messages have left this server's memory.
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
