// EnvelopePoster is Channel::kPosts. It sends envelopes (envelope.h) to one peer in POST requests,
// whose bodies have the framing of a message stream.
//
// A stream is dialed by its reader. If a firewall keeps B from dialing A, then A has no stream on
// which to send to B. A dials these requests itself, so they still reach B without a relay.
//
// Invariants  I1 One request runs at a time, so the envelopes stay in order.
//             I2 An envelope is sent at most once. A failed request may have been delivered, and a
//                second copy of a proposal without a stamp would be applied twice.
//             I3 queue_bytes_ is the sum of CostOf() over the queued envelopes.
// Threads     All methods run on the "peer" event loop.
// Errors      A failed request drops all waiting envelopes. The Router notices that from its pings.
// Limits      The queue has the limits of a stream's queue. A request times out after
//             LinkTimes::write.
#pragma once

#include <deque>
#include <memory>
#include <string_view>

#include "base/common/backoff.h"
#include "member/transport/link_part.h"
#include "member/transport/stream_writer.h"

namespace mainstay::transport {

inline constexpr char kEnvelopesPath[] = "/mainstay/v2/envelopes";

class EnvelopePoster : private Requester {
 public:
  using Requester::Requester;

  // Moves `envelope` into the queue, unless the queue is full or the peer rejects the requests.
  void Offer(raft::Message& envelope);
  // Starts a request if none is running. Call it after a batch of Offer() calls.
  void Flush();

 private:
  void OnEnd(const net::Ended& ended) override;

  std::deque<raft::Message> queue_;
  size_t queue_bytes_ = 0;
  // Pauses the requests while the peer rejects them. etcd responds with 404, and would otherwise
  // get a request for each ping of a search. The first pause is short, because a Mainstay peer also
  // rejects requests briefly while it starts.
  Backoff rejections_{kRedialMax, net::kRejectionPauseMax};
  size_t bytes_ = 0;  // The size of the running request.
};

}  // namespace mainstay::transport
