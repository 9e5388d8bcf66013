// The key index in a file, written now and then while the store keeps changing. A start loads it and
// replays the rows that came after it (docs/on-disk-format.md).
//
// Errors   ReadIndex(): NotFound if there is none; any other says why the file is of no use. The
//          index can always be rebuilt from the rows.
// Threads  The caller's, and some more while it loads. Touches the disk.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "base/common/status.h"
#include "base/env/file_system.h"
#include "store/mvcc/tree.h"
#include "store/mvcc/published_state.h"

namespace mainstay::mvcc {

// Where a saved index stands. It has the versions before `records_end`, less what the removal rows before
// `removals_from` name, and less some of what those before `removals_to` name.
struct CheckpointPosition {
  int64_t revision = 0;  // of the newest of them
  uint64_t records_end = 0;
  uint64_t removals_from = 0, removals_to = 0;
};

struct LoadedIndex {
  std::vector<LeafRun> keys;  // in order
  CheckpointPosition position;
  int64_t logical_bytes = 0;
  int64_t size = 0;  // as in IndexTotals
};
// For one that becomes no tree.
void Free(const LoadedIndex& index);

// Gives the newest state, or the error that ends the work. It is asked again for each block, because
// a state that is held keeps all that is replaced after it in memory.
using StateSource = std::function<StatusOr<std::shared_ptr<const PublishedState>>()>;
// Writes a checkpoint with the given ID into an empty file. Does not sync it.
Status WriteIndex(File& file, uint64_t checkpoint_id, const StateSource& newest);
// Loads the checkpoint at `path`. Returns FailedPrecondition if it has another ID.
StatusOr<LoadedIndex> ReadIndex(FileSystem& files, const std::string& path, uint64_t checkpoint_id);

}  // namespace mainstay::mvcc
