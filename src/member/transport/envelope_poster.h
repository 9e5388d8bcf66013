// EnvelopePoster is Channel::kPosts. It sends envelopes to one peer in POST requests, whose bodies
// have the framing of a message stream. One request runs at a time, so the envelopes stay in order.
//
// Threads     All methods run on the "peer" event loop.
// Errors      A failed request drops all waiting envelopes. The Router notices that from its pings.
// Limits      The queue has the limits of a stream's queue. A request times out after
//             LinkTimes::write.
#pragma once

#include <deque>
#include <memory>
#include <string_view>

#include "base/common/backoff.h"
#include "member/transport/link_context.h"
#include "member/transport/stream_writer.h"
#include "member/transport/url_picker.h"

namespace mainstay::transport {

inline constexpr char kEnvelopesPath[] = "/mainstay/v2/envelopes";

class EnvelopePoster : private net::ResponseSink {
 public:
  EnvelopePoster(const LinkContext& context, MemberId remote, UrlPicker& urls, StreamEvents& events)
      : context_(context), remote_(remote), urls_(urls), events_(events) {}

  // Moves `envelope` into the queue, unless the queue is full or the peer rejects the requests.
  void Offer(raft::Message& envelope);
  // Starts a request if none is running. Call it after a batch of Offer() calls.
  void Flush();

 private:
  void OnHead(int status, const net::Headers&) override { status_ = status; }
  void OnBody(std::string_view) override {}
  void OnEnd(const net::Ended& ended) override;

  const LinkContext& context_;
  const MemberId remote_;
  UrlPicker& urls_;
  StreamEvents& events_;
  std::deque<raft::Message> queue_;
  size_t queue_bytes_ = 0;
  Backoff rejections_{kRedialMax, net::kRejectionPauseMax};
  // The running request.
  net::Url url_;
  size_t bytes_ = 0;
  int status_ = 0;
  std::unique_ptr<net::Exchange> exchange_;
};

}  // namespace mainstay::transport
