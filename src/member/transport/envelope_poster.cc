#include "member/transport/envelope_poster.h"

#include <utility>

#include "base/common/http_status.h"

namespace mainstay::transport {
namespace {

// No further envelope is added to a request of this size.
constexpr size_t kPostBytes = 1 << 20;

}  // namespace

void EnvelopePoster::Offer(raft::Message& envelope) {
  if (queue_.size() < kStreamQueueMax && queue_bytes_ < context_.queue_bytes_max &&
      !rejections_.Paused(context_.loop.now())) {
    queue_bytes_ += CostOf(envelope);
    queue_.push_back(std::move(envelope));
  }
}

void EnvelopePoster::Flush() {
  if (queue_.empty() || exchange_ != nullptr || urls_.size() == 0) {
    return;
  }
  net::ClientRequest request{.method = "POST",
                             .path = kEnvelopesPath,
                             .headers = context_.HeadersFor(remote_),
                             .timeout = context_.times.write,
                             .reuse = true};
  for (; !queue_.empty() && request.body.size() < kPostBytes; queue_.pop_front()) {
    queue_bytes_ -= CostOf(queue_.front());
    AppendFrame(queue_.front(), &request.body);
  }
  url_ = urls_.Pick();
  bytes_ = request.body.size();
  // The Prober keeps a connection of this client open, which saves a TLS handshake.
  exchange_ = context_.streams.Start(url_, std::move(request), *this);
}

void EnvelopePoster::OnEnd(const net::Ended& ended) {
  exchange_ = nullptr;
  if (ended.ok() && status_ == kHttpNoContent) {
    rejections_.Reset();
    events_.OnSent(bytes_);
    return Flush();
  }
  if (ended.ok()) {
    rejections_.Failed(context_.loop.now());
  } else {
    urls_.Failed(url_);
  }
  queue_.clear();
  queue_bytes_ = 0;
}

}  // namespace mainstay::transport
