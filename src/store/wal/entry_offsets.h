// wal::Places: maps entry indexes to file offsets, so that reading a range needs no scan.
//
// Role        Filled by Writer and Recovery, used by Writer::Read().
// Invariants  Runs ascend in index. A run holds its entries consecutively in one segment,
//             each in its last version: an entry that replaces others begins a run.
// Threads     Any.
// Limits      One run for each kRunBytes of the log, each segment, and each replaced entry.
#pragma once

#include <cstdint>
#include <deque>
#include <optional>
#include <string>

#include "base/common/mutex.h"
#include "base/common/types.h"

namespace mainstay::wal {

class EntryOffsets {
 public:
  static constexpr uint64_t kRunBytes = 128 << 10;

  struct Run {
    std::string segment;  // file name
    uint64_t offset;      // of the first entry's frame
    uint32_t crc;         // running checksum before that frame
    Index first;
    Index end;
  };

  // Entries noted from here on stand in this segment.
  void BeginSegment(uint64_t sequence, std::string name);
  // The entry's frame begins at `offset`, where the running checksum is `crc`. An index that is
  // there already replaces that entry and all behind it; one that leaves a gap, everything.
  void Record(Index index, uint64_t offset, uint32_t crc);
  // Segments before `sequence` are gone.
  void Release(uint64_t sequence);
  void Clear();
  std::optional<Run> Find(Index index) const;

 private:
  struct RunStart {
    Index first;
    uint64_t sequence;
    uint64_t offset;
    uint32_t crc;
  };
  struct Segment {
    uint64_t sequence;
    std::string name;
  };
  mutable Mutex mu_;
  std::deque<Segment> segments_ ABSL_GUARDED_BY(mu_);
  std::deque<RunStart> run_starts_ ABSL_GUARDED_BY(mu_);
  Index last_ ABSL_GUARDED_BY(mu_);
};

}  // namespace mainstay::wal
