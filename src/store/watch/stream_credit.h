// StreamCredit implements flow control for one watch stream. It tracks the messages that were
// posted to the stream's sink and have not been drained yet. A byte is drained once it has been
// written to the client or discarded.
//
// Invariants  I1 bytes() is the total size of the undrained parts of all messages.
//             I2 No more bytes are drained than were posted.
// Threads     Only the thread of the stream's shard uses this class.
#pragma once

#include <cstddef>
#include <deque>
#include <utility>

#include "base/common/check.h"
#include "base/env/clock.h"

namespace mainstay::watch {

class StreamCredit {
 public:
  // Records that a message of `bytes` bytes, containing `events` events, was posted at `now`.
  void OnPosted(size_t bytes, size_t events, MonoTime now) {
    posted_ += bytes;
    messages_.push_back({posted_, events, now});
  }
  // Records that `drained` more bytes were drained. Returns the number of events in the messages
  // that this call finished draining.
  size_t OnDrained(size_t drained) {
    MS_CHECK_LE(drained, bytes());  // Invariant I2.
    drained_ += drained;
    size_t events = 0;
    for (; !messages_.empty() && messages_.front().end <= drained_; messages_.pop_front()) {
      events += messages_.front().events;
    }
    return events;
  }
  // Blocks the stream when it has `limit` undrained bytes, and unblocks it when that number has
  // fallen to half. The gap keeps the state from changing too often. Returns true if blocked()
  // changed.
  bool ApplyLimit(size_t limit) {
    const bool blocked = bytes() >= (blocked_ ? limit / 2 + 1 : limit);
    return std::exchange(blocked_, blocked) != blocked;
  }

  // Returns true if flow control blocks the stream. Its watchers then send no events, and catch up
  // from their cursors later.
  bool blocked() const { return blocked_; }
  // Returns the number of bytes that were posted and not yet drained.
  size_t bytes() const { return posted_ - drained_; }
  // Returns when the oldest undrained message was posted, or kNever if there is none.
  MonoTime oldest() const { return messages_.empty() ? kNever : messages_.front().posted_at; }

 private:
  struct Posted {
    size_t end;  // The value of `posted_` just after this message was posted.
    size_t events;
    MonoTime posted_at;
  };
  std::deque<Posted> messages_;
  size_t posted_ = 0;
  size_t drained_ = 0;
  bool blocked_ = false;
};

}  // namespace mainstay::watch
