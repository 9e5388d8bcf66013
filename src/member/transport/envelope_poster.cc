// envelope_poster.h explains the purpose of these requests, and the invariants I1 to I3.
#include "member/transport/envelope_poster.h"

#include <utility>

#include "base/common/check.h"
#include "base/common/http_status.h"

namespace mainstay::transport {
namespace {

// No further envelope is added to a request of this size. A larger request would carry more per
// round trip, but must still finish within LinkTimes::write and fit the receiver's memory budget.
constexpr size_t kPostBytes = 1 << 20;

}  // namespace

void EnvelopePoster::Offer(raft::Message& envelope) {
  // The limits keep a slow peer from using up this member's memory. During a pause, the peer would
  // only reject the envelope (see `rejections_`). Raft repeats what is dropped.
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
  // The size is tested before an envelope is added, so that one above kPostBytes is still sent.
  for (; !queue_.empty() && request.body.size() < kPostBytes; queue_.pop_front()) {
    queue_bytes_ -= CostOf(queue_.front());
    AppendFrame(queue_.front(), &request.body);
  }
  MS_CHECK(queue_.empty() == (queue_bytes_ == 0));  // I3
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
  // A peer that responds with an error was reached, so another of its URLs would not help.
  if (ended.ok()) {
    rejections_.Failed(link_.context.loop.now());
  } else {
    link_.urls.Failed(url_);
  }
  // The waiting envelopes would be stale when the channel works again, and would delay newer ones.
  // Raft repeats what it still needs.
  queue_.clear();
  queue_bytes_ = 0;
}

}  // namespace mainstay::transport
