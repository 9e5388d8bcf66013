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

// Describes which changes an index checkpoint includes, so that startup knows what to replay on top
// of it.
struct CheckpointPosition {
  int64_t revision = 0;  // The newest revision in the checkpoint.
  // The checkpoint includes the versions whose value log address is below this address.
  uint64_t records_end = 0;
  // Sequence numbers of removal entries, which list the versions that compaction deleted. The
  // checkpoint reflects all removal entries below `removals_from`. Those in [removals_from,
  // removals_to) were written while the checkpoint was being written, so it may reflect them only
  // in part.
  uint64_t removals_from = 0, removals_to = 0;
};

// The content of a checkpoint, ready for TreeEditor::BulkLoad().
struct LoadedIndex {
  std::vector<LeafRun> keys;  // Leaves of the index, in key order.
  CheckpointPosition position;
  int64_t logical_bytes = 0;
  int64_t size = 0;  // The sum of IndexWeight() over all versions in the checkpoint.
};
// Frees the memory of a loaded index. Call it only if the index is not passed to
// TreeEditor::BulkLoad().
void Free(const LoadedIndex& index);

// A callback that returns the store's newest published state, or an error that aborts the
// checkpoint. WriteIndex() calls it again for each block that it writes. Holding one state for the
// whole time would use too much memory, because a state keeps alive all index nodes that later
// writes replace.
using StateSource = std::function<StatusOr<std::shared_ptr<const PublishedState>>()>;
// Writes an index checkpoint with the given ID to the empty file `file`. Does not sync the file.
Status WriteIndex(File& file, uint64_t checkpoint_id, const StateSource& newest);
// Loads the checkpoint at `path`. Returns NotFound if there is no such file, DataLoss if it is
// corrupt, and FailedPrecondition if its ID is not `checkpoint_id`.
StatusOr<LoadedIndex> ReadIndex(FileSystem& files, const std::string& path, uint64_t checkpoint_id);

}  // namespace mainstay::mvcc
