#include "member/transport/envelope_poster.h"

#include <utility>

#include "base/common/http_status.h"

namespace mainstay::transport {
namespace {

// No further envelope is added to a request of this size.
constexpr size_t kPostBytes = 1 << 20;

}  // namespace

void EnvelopePoster::Offer(raft::Message& envelope) {
  if (queue_.size() < kStreamQueueMax && queue_bytes_ < link_.context.queue_bytes_max &&
      !rejections_.Paused(link_.context.loop.now())) {
    queue_bytes_ += CostOf(envelope);
    queue_.push_back(std::move(envelope));
  }
}

void EnvelopePoster::Flush() {
  if (queue_.empty() || exchange_ != nullptr || link_.urls.size() == 0) {
    return;
  }
  net::ClientRequest request{.method = "POST",
                             .path = kEnvelopesPath,
                             .headers = link_.context.HeadersFor(link_.remote),
                             .timeout = link_.context.times.write,
                             .reuse = true};
  for (; !queue_.empty() && request.body.size() < kPostBytes; queue_.pop_front()) {
    queue_bytes_ -= CostOf(queue_.front());
    AppendFrame(queue_.front(), &request.body);
  }
  bytes_ = request.body.size();
  // The Prober keeps a connection of this client open, which saves a TLS handshake.
  Start(link_.context.streams, link_.urls.Pick(), std::move(request));
}

void EnvelopePoster::OnEnd(const net::Ended& ended) {
  exchange_ = nullptr;
  if (ended.ok() && status_ == kHttpNoContent) {
    rejections_.Reset();
    link_.events.OnSent(bytes_);
    return Flush();
  }
  if (ended.ok()) {
    rejections_.Failed(link_.context.loop.now());
  } else {
    link_.urls.Failed(url_);
  }
  queue_.clear();
  queue_bytes_ = 0;
}

}  // namespace mainstay::transport
