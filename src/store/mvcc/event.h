// The change events that the store produces for watchers.
#pragma once

#include <cstdint>
#include <functional>
#include <string>
#include <string_view>
#include <vector>

#include "base/common/buffer.h"

namespace mainstay::mvcc {

// A put or a delete of one key. It corresponds to mvccpb.Event.
struct Event {
  enum class Type : uint8_t { kPut = 0, kDelete = 1 };
  Type type = Type::kPut;
  // The encoded mvccpb.KeyValue. For a delete, only the key and mod_revision are set.
  Buffer kv;
  // The key that changed. It points into `kv`.
  std::string_view key;
  // The mod_revision of the key-value that this event replaced, or 0 if there was none.
  int64_t prev_revision = 0;
  // True if this event is a put that created the key.
  bool is_create = false;
  // The encoded key-value that this event replaced. Empty if there was none. Also empty if that
  // key-value was not cached, because the store does not read the disk to fill in events. The
  // caller can then read it with ReadView::Get() at the revision before this event.
  Buffer prev_kv;
};

// All events of one revision, in the order in which they happened.
struct EventBatch {
  int64_t revision = 0;
  std::vector<Event> events;
};

// Selects a part of one revision's events, so that a large revision is never in memory all at once.
struct RevisionPart {
  size_t bytes_max = SIZE_MAX;  // The part ends once its events use this much memory.
  int64_t first_sub = 0;        // The sub-revision at which the part begins.
  // If set, the part has only the events for which this function returns true.
  std::function<bool(std::string_view key, Event::Type type)> wanted = {};
};

// Describes the wanted events that follow a RevisionPart in its revision.
struct RevisionRest {
  int64_t first_sub = 0;  // The sub-revision of the first such event, or 0 if there is none.
  // The remaining fields are set only if the read began at the start of this revision.
  uint64_t encoded_bytes = 0;  // The size of the events as fields of a WatchResponse.
  std::string min_key = {}, max_key = {};
};

}  // namespace mainstay::mvcc
