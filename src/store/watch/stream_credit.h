// StreamCredit: flow control of one watch stream. It counts the messages that were posted but have
// not left the server's memory yet.
//
// Invariants  I1 bytes() is the sum of the unwritten parts of all messages.
//             I2 no more bytes are drained than were posted.
// Threads     The shard's.
#pragma once

#include <cstddef>
#include <deque>
#include <utility>

#include "base/common/check.h"
#include "base/env/clock.h"

namespace mainstay::watch {

class StreamCredit {
 public:
  void OnPosted(size_t bytes, size_t events, MonoTime now) {
    posted_ += bytes;
    messages_.push_back({posted_, events, now});
  }
  // Returns the number of events in the messages that are now completely written.
  size_t OnDrained(size_t drained) {
    MS_CHECK_LE(drained, bytes());  // I2
    drained_ += drained;
    size_t events = 0;
    for (; !messages_.empty() && messages_.front().end <= drained_; messages_.pop_front()) {
      events += messages_.front().events;
    }
    return events;
  }
  // Blocks the stream at `limit` bytes and unblocks it at half, so that it does not flip with every
  // byte. Returns true if blocked() has changed.
  bool ApplyLimit(size_t limit) {
    const bool blocked = bytes() >= (blocked_ ? limit / 2 + 1 : limit);
    return std::exchange(blocked_, blocked) != blocked;
  }

  // While a stream is blocked, nothing is sent and its watchers keep their cursors.
  bool blocked() const { return blocked_; }
  size_t bytes() const { return posted_ - drained_; }
  // When the oldest unwritten message was posted; kNever if there is none.
  MonoTime oldest() const { return messages_.empty() ? kNever : messages_.front().posted_at; }

 private:
  struct Posted {
    size_t end;  // the value of posted_ after this message
    size_t events;
    MonoTime posted_at;
  };
  std::deque<Posted> messages_;
  size_t posted_ = 0;
  size_t drained_ = 0;
  bool blocked_ = false;
};

}  // namespace mainstay::watch
