// WantedKeys holds the key ranges of the watchers that wait for one read of the history. The read
// skips the events of other keys, because their values are expensive to fetch.
//
// Threads     After the last Add(), any thread may call the const methods.
// Limits      Beyond 1,024 watchers or 256 KiB of keys, the set holds every key instead.
#pragma once

#include <cstddef>
#include <set>
#include <string_view>

#include "store/watch/key_index.h"

namespace mainstay::watch {

class WantedKeys {
 public:
  // Adds the range of one watcher. Returns false if the set now holds every key.
  bool Add(const KeyRange& range) {
    bytes_ += range.key.size() + range.end.size();
    everything_ = ++watchers_ > kWatchersMax || bytes_ > kBytesMax;
    if (!everything_ && ranges_.insert(range).second) {
      index_.Add(range, this, nullptr);
    }
    return !everything_;
  }
  // Returns true if the read must include the events of `key`.
  bool Contains(std::string_view key) const {
    bool found = everything_;
    index_.ForEach(key, [&found](WantedKeys*) { found = true; });
    return found;
  }
  // Returns true if the read is known to include every event of `range`. A watcher that arrived
  // during the read may have another range, and must then wait for the next read.
  bool Covers(const KeyRange& range) const { return everything_ || ranges_.contains(range); }

 private:
  static constexpr size_t kWatchersMax = 1024;
  static constexpr size_t kBytesMax = 256 << 10;

  std::set<KeyRange> ranges_;
  KeyIndex<WantedKeys> index_;
  size_t watchers_ = 0;
  size_t bytes_ = 0;
  bool everything_ = false;
};

}  // namespace mainstay::watch
