// StreamWriter writes Raft messages to one outgoing rafthttp stream. Each peer has two such
// streams: one for append messages and one for all message types. Only the peer can open a stream,
// so the writer cannot reconnect by itself. While a stream is down, the owning Link sends messages
// on the other stream or as POST requests.
//
// Invariants  I1 queue_bytes_ is the sum of CostOf() over the queued messages.
// Threads     All methods run on the "peer" event loop.
// Limits      The queue holds at most kStreamQueueMax messages and LinkContext::queue_bytes_max
//             bytes, so that a slow peer cannot use up this member's memory.
#pragma once

#include <cstddef>
#include <deque>
#include <memory>
#include <optional>

#include "base/env/clock.h"
#include "member/transport/link_part.h"
#include "member/transport/stream_codec.h"
#include "net/http/http.h"
#include "raft/types.h"

namespace mainstay::transport {

class StreamWriter {
 public:
  StreamWriter(LinkRef link, StreamType type);
  StreamWriter(const StreamWriter&) = delete;
  StreamWriter& operator=(const StreamWriter&) = delete;
  ~StreamWriter();

  // Accepts the HTTP request with which the peer opens this stream, and closes any
  // previous stream. From now on, Raft messages are sent in the response body. Returns the handler
  // for the request's events.
  std::unique_ptr<net::StreamSink> Attach(net::Stream& stream);
  bool up() const { return sink_ != nullptr; }
  // Returns true if the stream is up and its reader understands envelopes.
  bool takes_envelopes() const { return up() && takes_envelopes_; }
  // Moves `message` into the queue. Returns false, and leaves `message` unchanged, if the queue is
  // full. REQUIRES: up().
  bool Offer(raft::Message& message);
  // Writes as many queued messages as the connection accepts. Call it after a batch of Offer()
  // calls.
  void Flush();
  // Sends a keepalive frame if the stream is idle. Must be called once per LinkTimes::heartbeat.
  void SendHeartbeat();

 private:
  class Sink;
  void Lost();

  const LinkRef link_;
  const StreamType type_;
  net::Stream* stream_ = nullptr;
  Sink* sink_ = nullptr;
  std::optional<StreamEncoder> encoder_;
  std::deque<raft::Message> queue_;
  size_t queue_bytes_ = 0;
  bool takes_envelopes_ = false;
  int idle_intervals_ = 0;  // The calls of SendHeartbeat() since the last message.
};

// Returns the approximate memory that `message` uses, for the queue's byte limit.
size_t CostOf(const raft::Message& message);
// Returns etcd's name for the stream type, for log lines.
const char* NameOf(StreamType type);

}  // namespace mainstay::transport
