// Encodes etcdserverpb.WatchResponse messages directly in the protobuf wire format. A message
// consists of a head (all fields except the events) followed by the events. The two parts are
// encoded separately, so that many watchers can share the same encoded events.
#pragma once

#include <array>
#include <cstdint>
#include <span>
#include <string_view>
#include <vector>

#include "base/common/buffer.h"
#include "base/common/response_header.h"
#include "store/watch/event_log.h"

namespace mainstay::watch {

// All fields of a WatchResponse except its events.
struct ResponseHead {
  ResponseHeader header;
  int64_t watch_id = 0;
  bool created = false;
  bool canceled = false;
  int64_t compact_revision = 0;
  std::string_view cancel_reason = {};
  bool fragment = false;
};

// Returns the size in bytes of EncodeHead()'s result.
size_t HeadSize(const ResponseHead& head);
// Encodes `head` into memory from `arena`. The result is a valid WatchResponse without events.
Buffer EncodeHead(const ResponseHead& head, BufferArena* arena);

// Refers to one event in a LoggedBatch (the events of one revision). The batch must outlive the
// reference.
struct EventRef {
  const LoggedBatch* batch = nullptr;
  uint32_t event = 0;         // Index into batch->events().
  bool omit_prev_kv = false;  // If true, prev_kv is left out even if the watcher requested it.
  const mvcc::Event& operator*() const { return batch->events()[event]; }
  friend bool operator==(const EventRef&, const EventRef&) = default;
};

// Encodes `events` as the repeated `events` field of a WatchResponse. Small key-values are copied
// into one buffer. Large key-values are not copied: the returned BufferChain points to them.
BufferChain EncodeEvents(std::span<const EventRef> events, bool with_prev_kv);
// Returns the number of bytes that `event` adds to an encoded WatchResponse.
size_t EncodedSize(const mvcc::Event& event, bool with_prev_kv);

// Caches the most recent results of EncodeEvents(). Watchers of the same key range receive the same
// events, so those events are encoded only once.
class EventEncoder {
 public:
  // Returns the encoded events, from the cache if possible. The result is valid until the next
  // call.
  const BufferChain& Encode(const std::vector<EventRef>& events, bool with_prev_kv);
  // Empties the cache. The cache identifies events by the address of their LoggedBatch, so call
  // Clear() before destroying a batch that Encode() has seen.
  void Clear();

 private:
  struct CachedEncoding {
    std::vector<EventRef> events;
    bool with_prev_kv = false;
    BufferChain bytes;
  };
  std::array<CachedEncoding, 4> cache_;  // The most recent results, replaced round-robin.
  size_t next_ = 0;
};

// Builds the WatchResponse messages that carry a list of events to one watcher.
//
// Normally all events go into one message. If `fragment_bytes` is not 0, a message that would reach
// that size is split into fragments. All fragments but the last have `fragment` set. A single event
// is never split, even if it exceeds the limit. If `head` has `fragment` set, so has the last
// message.
class EventMessages {
 public:
  EventMessages(ResponseHead head,
                bool with_prev_kv,
                size_t fragment_bytes,
                EventEncoder* encoder,
                BufferArena* arena)
      : head_(head),
        with_prev_kv_(with_prev_kv),
        fragment_bytes_(fragment_bytes),
        encoder_(encoder),
        arena_(arena) {}

  // Calls `send(BufferChain body, size_t event_count)` for each message, in order.
  // REQUIRES: `events` is not empty.
  template <class Send>
  void Build(const std::vector<EventRef>& events, Send send) {
    const BufferChain& all = encoder_->Encode(events, with_prev_kv_);
    if (fragment_bytes_ == 0 || events.size() < 2 ||
        HeadSize(head_) + all.size() < fragment_bytes_) {
      send(WithHead(all), events.size());
      return;
    }
    std::span<const EventRef> rest(events);
    const bool more_follow = head_.fragment;
    while (!rest.empty()) {
      const size_t count = FragmentLength(rest);
      head_.fragment = more_follow || count < rest.size();
      send(WithHead(EncodeEvents(rest.first(count), with_prev_kv_)), count);
      rest = rest.subspan(count);
    }
  }

 private:
  BufferChain WithHead(BufferChain events) const;
  // Returns how many events at the front of `rest` fit into one fragment, but at least 1.
  size_t FragmentLength(std::span<const EventRef> rest) const;

  ResponseHead head_;
  const bool with_prev_kv_;
  const size_t fragment_bytes_;
  EventEncoder* const encoder_;
  BufferArena* const arena_;
};

}  // namespace mainstay::watch
