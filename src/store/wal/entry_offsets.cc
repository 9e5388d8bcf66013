#include "store/wal/entry_offsets.h"

#include <algorithm>
#include <utility>

#include "base/common/check.h"

namespace mainstay::wal {

void EntryOffsets::BeginSegment(uint64_t sequence, std::string name) {
  MutexLock lock(mu_);
  segments_.push_back({sequence, std::move(name)});
}

void EntryOffsets::Record(Index index, uint64_t offset, uint32_t crc) {
  MutexLock lock(mu_);
  const bool follows = index == last_.Next();
  if (!follows) {
    while (!marks_.empty() && (marks_.back().first >= index || index > last_)) {
      marks_.pop_back();
    }
  }
  last_ = index;
  const uint64_t sequence = segments_.back().sequence;
  const bool goes_on = follows && !marks_.empty() && marks_.back().sequence == sequence &&
                       offset - marks_.back().offset < kRunBytes;
  if (!goes_on) {
    MS_CHECK(marks_.empty() || marks_.back().first < index);  // Runs ascend.
    marks_.push_back({index, sequence, offset, crc});
  }
}

void EntryOffsets::Release(uint64_t sequence) {
  MutexLock lock(mu_);
  while (!marks_.empty() && marks_.front().sequence < sequence) {
    marks_.pop_front();
  }
  while (!segments_.empty() && segments_.front().sequence < sequence) {
    segments_.pop_front();
  }
}

void EntryOffsets::Clear() {
  MutexLock lock(mu_);
  marks_.clear();
  segments_.clear();
  last_ = Index(0);
}

std::optional<EntryOffsets::Run> EntryOffsets::Find(Index index) const {
  MutexLock lock(mu_);
  if (index > last_) {
    return std::nullopt;
  }
  const auto after = std::upper_bound(marks_.begin(), marks_.end(), index,
                                      [](Index i, const Mark& mark) { return i < mark.first; });
  if (after == marks_.begin()) {
    return std::nullopt;
  }
  const Mark& mark = *std::prev(after);
  const auto segment = std::find_if(segments_.begin(), segments_.end(), [&](const Segment& one) {
    return one.sequence == mark.sequence;
  });
  if (segment == segments_.end()) {
    return std::nullopt;
  }
  return Run{.segment = segment->name,
             .offset = mark.offset,
             .crc = mark.crc,
             .first = mark.first,
             .end = after == marks_.end() ? last_.Next() : after->first};
}

}  // namespace mainstay::wal
