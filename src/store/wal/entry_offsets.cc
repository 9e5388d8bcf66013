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
    while (!run_starts_.empty() && (run_starts_.back().first >= index || index > last_)) {
      run_starts_.pop_back();
    }
  }
  last_ = index;
  const uint64_t sequence = segments_.back().sequence;
  const bool continues_run = follows && !run_starts_.empty() &&
                             run_starts_.back().sequence == sequence &&
                             offset - run_starts_.back().offset < kRunBytes;
  if (!continues_run) {
    // run_starts_ must stay sorted by Raft index, because Find() uses binary search.
    MS_CHECK(run_starts_.empty() || run_starts_.back().first < index);
    run_starts_.push_back({index, sequence, offset, crc});
  }
}

void EntryOffsets::Release(uint64_t sequence) {
  MutexLock lock(mu_);
  while (!run_starts_.empty() && run_starts_.front().sequence < sequence) {
    run_starts_.pop_front();
  }
  while (!segments_.empty() && segments_.front().sequence < sequence) {
    segments_.pop_front();
  }
}

void EntryOffsets::Clear() {
  MutexLock lock(mu_);
  run_starts_.clear();
  segments_.clear();
  last_ = Index(0);
}

std::optional<EntryOffsets::Run> EntryOffsets::Find(Index index) const {
  MutexLock lock(mu_);
  if (index > last_) {
    return std::nullopt;
  }
  const auto after =
      std::upper_bound(run_starts_.begin(), run_starts_.end(), index,
                       [](Index i, const RunStart& start) { return i < start.first; });
  if (after == run_starts_.begin()) {
    return std::nullopt;
  }
  const RunStart& start = *std::prev(after);
  const auto segment =
      std::find_if(segments_.begin(), segments_.end(),
                   [&](const Segment& candidate) { return candidate.sequence == start.sequence; });
  if (segment == segments_.end()) {
    return std::nullopt;
  }
  return Run{.segment = segment->name,
             .offset = start.offset,
             .crc = start.crc,
             .first = start.first,
             .end = after == run_starts_.end() ? last_.Next() : after->first};
}

}  // namespace mainstay::wal
