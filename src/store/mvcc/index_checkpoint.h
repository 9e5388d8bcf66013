// Writes and reads the index checkpoint, a file with a copy of the in-memory key index. It is
// written periodically while the store keeps changing. At startup, the store loads the checkpoint
// and replays only the backend entries that came after it.
//
// Threads     The functions block on disk I/O. ReadIndex() starts extra threads to decode in
//             parallel.
// Errors      A missing or unusable checkpoint is not fatal, because the index can always be
//             rebuilt from the backend entries.
// Sources     docs/internals/on-disk-format.md describes the file format.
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

// Describes which changes a checkpoint includes. It includes the versions whose value log address
// is below `records_end`. Compaction continues while a checkpoint is written. So the removal
// entries below `removals_from` are fully applied to it, and those from there to `removals_to` may
// be partly applied.
struct CheckpointPosition {
  int64_t revision = 0;  // The newest revision in the checkpoint.
  uint64_t records_end = 0;
  uint64_t removals_from = 0, removals_to = 0;
};

// The content of a checkpoint, ready for TreeEditor::BulkLoad().
struct LoadedIndex {
  std::vector<LeafRun> keys;  // Leaves of the index, in key order.
  CheckpointPosition position;
  int64_t logical_bytes = 0;
  int64_t size = 0;  // See IndexTotals::size.
};
// Frees a loaded index that will not be installed in a tree.
void Free(const LoadedIndex& index);

// Returns the newest published state, or an error that aborts the checkpoint. WriteIndex() calls it
// again for each block, because holding one state for long would keep all index nodes alive that
// later writes replace.
using StateSource = std::function<StatusOr<std::shared_ptr<const PublishedState>>()>;
// Writes a checkpoint with the given ID into an empty file. Does not sync it.
Status WriteIndex(File& file, uint64_t checkpoint_id, const StateSource& newest);
// Loads the checkpoint at `path`. Returns NotFound if there is no such file, DataLoss if it is
// corrupt, and FailedPrecondition if its ID is not `checkpoint_id`.
StatusOr<LoadedIndex> ReadIndex(FileSystem& files, const std::string& path, uint64_t checkpoint_id);

}  // namespace mainstay::mvcc
