// EntryOffsets is a sparse in-memory index from Raft indexes to positions in the WAL. It lets
// Writer::Read() fetch a range of entries without scanning whole segments. The entries are divided
// into runs, and only the position of each run's first entry is stored.
//
// Role        Writer and Recovery fill the index, and Writer::Read() uses it.
// Invariants  Runs are sorted by Raft index. The entries of a run are consecutive, lie in one
//             segment, and have not been overwritten. An entry that overwrites earlier entries
//             starts a new run.
// Threads     All methods are thread-safe.
// Limits      A new run starts after every kRunBytes of WAL, in each segment, and at each
//             overwrite.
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

  // The entries [first, end), which can be read sequentially from one position in a segment.
  struct Run {
    std::string segment;  // File name of the segment.
    uint64_t offset;      // File offset of the WAL record that holds the entry `first`.
    uint32_t crc;         // The WAL's running checksum at `offset`.
    Index first;
    Index end;
  };

  // Starts a new segment. Later calls of Record() refer to this segment.
  void BeginSegment(uint64_t sequence, std::string name);
  // Records that Raft entry `index` starts at `offset` in the current segment. `crc` is the WAL's
  // running checksum at that offset. If `index` was recorded before, first forgets that entry and
  // all later ones. If `index` leaves a gap after the last recorded entry, first forgets all
  // entries.
  void Record(Index index, uint64_t offset, uint32_t crc);
  // Forgets all segments whose sequence number is below `sequence`.
  void Release(uint64_t sequence);
  // Forgets all segments and entries.
  void Clear();
  // Returns the Run (a range of consecutive entries) that contains Raft entry `index`, or nullopt
  // if that entry is not known.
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
