// StreamWriter: one of the two streams on which messages go to a member. The member dials it, so it
// may be down at any time. Messages then use the other stream or a POST.
//
// Invariants  I1 queue_bytes_ is the cost of the queued messages.
// Threads     The loop's.
// Limits      kStreamQueueMax messages and LinkContext::queue_bytes_max wait; Offer() refuses more.
#pragma once

#include <cstddef>
#include <deque>
#include <memory>

#include "base/env/clock.h"
#include "member/transport/link_context.h"
#include "member/transport/stream_codec.h"
#include "net/http/http.h"
#include "raft/types.h"

namespace mainstay::transport {

// Receives the events of a link's streams.
class StreamEvents {
 public:
  virtual ~StreamEvents() = default;
  virtual void OnStreamUp(const char* what) = 0;
  // Once for each OnStreamUp().
  virtual void OnStreamDown(const char* what, const std::string& reason) = 0;
  virtual void OnSent(size_t bytes) = 0;
  // Messages for the stream were dropped.
  virtual void OnDropped(size_t count) = 0;
};

class StreamWriter {
 public:
  StreamWriter(const LinkContext& context, StreamType type, StreamEvents& events);
  StreamWriter(const StreamWriter&) = delete;
  StreamWriter& operator=(const StreamWriter&) = delete;
  ~StreamWriter();

  // The member has dialled: answers the request and writes from here on. A stream that was there
  // before is closed. The sink is the request's.
  std::unique_ptr<net::StreamSink> Attach(MemberId reader, net::Stream& stream);
  bool up() const { return sink_ != nullptr; }
  // False: too much waits, and the message is unchanged. REQUIRES: up().
  bool Offer(raft::Message& message);
  // Hands to the socket what fits. After a batch of Offer()s.
  void Flush();
  // Sends a link heartbeat, unless something was sent since the last call.
  void Beat();

 private:
  class Sink;
  void Lost();

  const LinkContext& context_;
  const StreamType type_;
  StreamEvents& events_;
  net::Stream* stream_ = nullptr;
  Sink* sink_ = nullptr;
  std::unique_ptr<StreamEncoder> encoder_;
  std::deque<raft::Message> queue_;
  size_t queue_bytes_ = 0;
  bool spoke_ = false;
};

// What a message costs in the byte limits.
size_t CostOf(const raft::Message& message);
const char* NameOf(StreamType type);

}  // namespace mainstay::transport
