#include "api/etcd/hub_stream.h"

#include <algorithm>
#include <deque>
#include <utility>
#include <vector>

#include "api/rpc/handler_util.h"
#include "base/common/limits.h"
#include "base/common/mutex.h"

namespace mainstay::api {

// Receives watch responses on one of watch::Hub's threads and forwards them, in order, to the
// call's event loop. One event can cause a response for each of a stream's watchers, so the stream
// takes turns with the loop's other work.
class HubStream::Sink : public watch::StreamSink, public std::enable_shared_from_this<Sink> {
 public:
  Sink(Call& call, Caller caller, HubListener& listener, HubStream& stream)
      : loop_(call.loop()),
        hub_(stream.hub_),
        caller_(std::move(caller)),
        call_(call),
        listener_(listener),
        stream_(&stream) {}

  void Send(BufferChain body) override { Offer({.body = std::move(body)}); }
  void SendPart(BufferChain part, uint64_t bytes_left) override {
    Offer({.body = std::move(part), .bytes_left = bytes_left});
  }
  void Fail(Error error) override { Offer({.error = error}); }
  void OnRequestHandled() override { Offer({.took = true}); }
  Error CheckAccess(std::string_view key, std::string_view range_end) const override {
    return caller_.Check({member::Access::kRead, key, range_end});
  }

  // Stops forwarding watch responses to the HubStream. Later responses are dropped, but are still
  // acknowledged to watch::Hub, which limits the unacknowledged bytes. This method must run on the
  // event loop.
  void Close() { stream_ = nullptr; }

 private:
  static constexpr ptrdiff_t kItemsPerTurn = 128;

  struct Item {
    BufferChain body = {};
    std::optional<uint64_t> bytes_left = {};  // Set if `body` is only a part of a message.
    Error error = Error::kOk;
    bool took = false;
  };

  void Offer(Item item) {
    const size_t bytes = item.body.size();
    size_t waiting;
    {
      MutexLock lock(mu_);
      items_.push_back(std::move(item));
      waiting = items_.size();
    }
    // The first item schedules Drain(). PostResponse() has counted only that item, so a second one
    // moves the work to the event loop's own thread.
    if (waiting == 1) {
      loop_.PostResponse([sink = shared_from_this()] { sink->Drain(); }, bytes);
    } else if (waiting == 2) {
      loop_.Post([sink = shared_from_this()] { sink->Drain(); });
    }
  }

  void Drain() {
    if (awaits_turn_) {
      return;
    }
    std::vector<Item> items;
    {
      MutexLock lock(mu_);
      const auto end = items_.begin() + std::min(std::ssize(items_), kItemsPerTurn);
      items.assign(std::make_move_iterator(items_.begin()), std::make_move_iterator(end));
      items_.erase(items_.begin(), end);
      awaits_turn_ = !items_.empty();
    }
    if (awaits_turn_) {
      loop_.Post([sink = shared_from_this()] {
        sink->awaits_turn_ = false;
        sink->Drain();
      });
    }
    Clock& clock = loop_.services().clock();
    const MonoTime began = clock.Now();
    const size_t count = items.size();
    for (Item& item : items) {
      Dispatch(std::move(item));
    }
    if (count > 0) {
      const std::chrono::nanoseconds busy = clock.Now() - began;
      if (stream_ != nullptr) {
        call_.trace().uncharged.busy += busy;
        loop_.Charge(call_);
      }
      const std::chrono::duration<double> took = busy;
      const ServicesMetrics& metrics = loop_.services().metrics();
      metrics.watch_send_events->Observe(took.count());
      metrics.watch_send_per_event->Observe(took.count() / static_cast<double>(count));
    }
  }

  // Passes one message, error or notification to the listener, which may destroy the HubStream in
  // response. If the HubStream has already been destroyed, the item is dropped, and its bytes are
  // acknowledged to watch::Hub.
  void Dispatch(Item item) {
    if (stream_ == nullptr) {
      if (id_.has_value() && !item.body.empty()) {
        hub_.OnDrained(*id_, item.body.size());
      }
      return;
    }
    stream_->undrained_ += item.body.size();
    if (call_.ended()) {
      return;
    }
    if (item.error != Error::kOk) {
      listener_.OnHubFailed(item.error);
    } else if (item.took) {
      listener_.OnHubRequestHandled();
    } else if (item.bytes_left) {
      listener_.OnHubPart(std::move(item.body), *item.bytes_left);
    } else {
      listener_.OnHubMessage(std::move(item.body));
    }
  }

  friend class HubStream;
  Loop& loop_;
  watch::Hub& hub_;
  const Caller caller_;
  // Only the event loop uses these fields. `call_` and `listener_` are valid only while `stream_`
  // is not null.
  Call& call_;
  HubListener& listener_;
  HubStream* stream_;
  std::optional<watch::StreamId> id_;
  bool awaits_turn_ = false;

  Mutex mu_;
  std::deque<Item> items_ ABSL_GUARDED_BY(mu_);
};

HubStream::HubStream(Call& call, Caller caller, HubListener& listener)
    : hub_(ServerOf(call).hub()),
      sink_(std::make_shared<Sink>(call, std::move(caller), listener, *this)) {
  const size_t request_max = call.loop().services().options().request_bytes_max;
  id_ = hub_.OpenStream(sink_, {.fragment_bytes = request_max + kGrpcOverheadBytes,
                                .owner = call.client().id(),
                                .host = call.client().host()});
  sink_->id_ = id_;
  // Fail the new watch stream if this member's store is damaged. The damage may have been found
  // just after the call passed its admission check. watch::Hub would miss this stream, because it
  // fails only the streams that were open at that moment.
  if (!ServerOf(call).store_ok()) {
    sink_->Fail(Error::kStoreFault);
  }
}

HubStream::~HubStream() {
  sink_->Close();
  if (id_.has_value()) {
    DrainedAll();
    hub_.CloseStream(*id_);
  }
}

bool HubStream::Create(watch::CreateRequest request) {
  return hub_.Create(*id_, std::move(request));
}

bool HubStream::Cancel(int64_t watch_id) {
  return hub_.Cancel(*id_, watch_id);
}

bool HubStream::Progress() {
  return hub_.Progress(*id_);
}

void HubStream::Drained(size_t bytes) {
  bytes = std::min(bytes, undrained_);
  undrained_ -= bytes;
  if (bytes > 0) {
    hub_.OnDrained(*id_, bytes);
  }
}

}  // namespace mainstay::api
