// Bodies of etcdserverpb.WatchResponse, assembled from a few head bytes and encoded events.
#pragma once

#include <array>
#include <cstdint>
#include <span>
#include <string_view>
#include <vector>

#include "base/common/buffer.h"
#include "store/watch/event_log.h"

namespace mainstay::watch {

struct Header {
  uint64_t cluster_id = 0;
  uint64_t member_id = 0;
  int64_t revision = 0;
  uint64_t raft_term = 0;
};

struct ResponseHead {
  Header header;
  int64_t watch_id = 0;
  bool created = false;
  bool canceled = false;
  int64_t compact_revision = 0;
  std::string_view cancel_reason = {};
  bool fragment = false;
};

// Size of the encoded head.
size_t HeadSize(const ResponseHead& head);
// The head alone. `arena` gives the bytes.
Buffer EncodeHead(const ResponseHead& head, BufferArena* arena);

// One event of a message to be: a place in a batch that stays alive meanwhile.
struct EventRef {
  const LoggedBatch* batch = nullptr;
  uint32_t event = 0;
  bool omit_prev_kv = false;  // even if the watcher asked for prev_kv
  const mvcc::Event& operator*() const { return batch->events()[event]; }
  friend bool operator==(const EventRef&, const EventRef&) = default;
};

// Events as fields of a WatchResponse, one after the other. Small records are copied into one
// block, big ones referenced.
BufferChain EncodeEvents(std::span<const EventRef> events, bool with_prev_kv);
// On the wire.
size_t EncodedSize(const mvcc::Event& event, bool with_prev_kv);

// EncodeEvents() for many watchers: those of one range get the same events, which are encoded once.
class EventEncoder {
 public:
  // Valid until the next call.
  const BufferChain& Encode(const std::vector<EventRef>& events, bool with_prev_kv);
  // To be called before a batch goes that was encoded here.
  void Clear();

 private:
  struct CachedEncoding {
    std::vector<EventRef> events;
    bool with_prev_kv = false;
    BufferChain bytes;
  };
  std::array<CachedEncoding, 4> cache_;  // the latest
  size_t next_ = 0;
};

// The messages that carry `events` (not empty): one; or, with `fragment_bytes` > 0 and a message of
// that size or more and two events or more, the greedy split: each piece below it, a single larger
// event excepted, all but the last marked `fragment`. Calls `send(BufferChain, event count)`.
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

  template <class Send>
  void Build(const std::vector<EventRef>& events, Send send) {
    const BufferChain& all = encoder_->Encode(events, with_prev_kv_);
    if (fragment_bytes_ == 0 || events.size() < 2 ||
        HeadSize(head_) + all.size() < fragment_bytes_) {
      send(WithHead(all), events.size());
      return;
    }
    std::span<const EventRef> rest(events);
    while (!rest.empty()) {
      const size_t count = FragmentLength(rest);
      head_.fragment = count < rest.size();
      send(WithHead(EncodeEvents(rest.first(count), with_prev_kv_)), count);
      rest = rest.subspan(count);
    }
  }

 private:
  BufferChain WithHead(BufferChain events) const;
  size_t FragmentLength(std::span<const EventRef> rest) const;

  ResponseHead head_;
  const bool with_prev_kv_;
  const size_t fragment_bytes_;
  EventEncoder* const encoder_;
  BufferArena* const arena_;
};

}  // namespace mainstay::watch
