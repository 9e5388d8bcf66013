// StreamCredit implements flow control for one watch stream. It counts the response bytes that the
// stream has buffered. A message is "posted" when it is passed to StreamSink::Send(). Its bytes are
// "drained" when they have been written to the client or discarded.
//
// Invariants  I1 bytes() is the total size of the undrained parts of all messages.
//             I2 No more bytes are drained than were posted.
// Threads     StreamCredit is not thread-safe. Only the thread that serves the stream uses it.
#pragma once

#include <cstddef>
#include <deque>
#include <utility>

#include "base/common/check.h"
#include "base/env/clock.h"

namespace mainstay::watch {

class StreamCredit {
 public:
  // Records that a message was queued for sending at time `now`. `bytes` is the size of the
  // message, and `events` is its number of events.
  void OnPosted(size_t bytes, size_t events, MonoTime now) {
    posted_ += bytes;
    messages_.push_back({posted_, events, now});
  }
  // Records that `drained` more bytes were written to the client or discarded. Some messages may
  // now have left the buffer completely. Returns the number of events in those messages.
  size_t OnDrained(size_t drained) {
    MS_CHECK_LE(drained, bytes());  // More bytes cannot be written than were queued (invariant I2).
    drained_ += drained;
    size_t events = 0;
    for (; !messages_.empty() && messages_.front().end <= drained_; messages_.pop_front()) {
      events += messages_.front().events;
    }
    return events;
  }
  // Blocks the stream once it has buffered `limit` bytes, and unblocks it once the buffer has
  // shrunk to half of `limit`. Using two thresholds keeps the state from flipping on every message.
  // Returns true if full() changed.
  bool ApplyLimit(size_t limit) {
    const bool full = bytes() >= (full_ ? limit / 2 + 1 : limit);
    return std::exchange(full_, full) != full;
  }

  // Returns true if the stream has buffered too much to send more.
  bool full() const { return full_; }
  // Returns true if the stream is full, or if one watcher has reserved it for the parts of a
  // revision. The watchers of a blocked stream send no events, and catch up after it is unblocked.
  bool blocked() const { return full_ || reserved_; }
  bool reserved() const { return reserved_; }
  void set_reserved(bool reserved) { reserved_ = reserved; }
  // Returns the number of bytes that were queued for sending and have not been written or discarded
  // yet.
  size_t bytes() const { return posted_ - drained_; }
  // Returns the time at which the oldest unwritten message was queued, or kNever if there is none.
  MonoTime oldest() const { return messages_.empty() ? kNever : messages_.front().posted_at; }

 private:
  struct Posted {
    // Offset of the end of this message, counted in bytes from the start of the stream.
    size_t end;
    size_t events;
    MonoTime posted_at;
  };
  std::deque<Posted> messages_;
  size_t posted_ = 0;
  size_t drained_ = 0;
  bool full_ = false;
  bool reserved_ = false;
};

}  // namespace mainstay::watch
