// The key index in a file. A clean shutdown writes it, and the next start loads it instead
// of decoding every record (docs/on-disk-format.md).
//
// Errors   LoadIndex(): NotFound if there is none; any other says why the file is of no use. The
//          index can always be rebuilt from the records.
// Threads  The caller's, and some more while it loads. Touches the disk.
#pragma once

#include <cstdint>
#include <functional>
#include <string>
#include <string_view>
#include <vector>

#include "common/status.h"
#include "env/file_system.h"
#include "mvcc/tree.h"

namespace mainstay::mvcc {

// What a start makes the index of.
struct LoadedIndex {
  std::vector<LeafRun> keys;  // in order
  int64_t bytes = 0;          // the store's logical size
  int64_t revision = 1;       // the newest that is known of
};
// For one that becomes no tree.
void Free(const LoadedIndex& index);

struct IndexTotals {
  int64_t bytes = 0;
  int64_t revision = 0;
};
// `content` names what the index belongs to (backend::Backend::ContentName()). `go_on` is asked now
// and then; after its no there is no file.
Status SaveIndex(FileSystem& files,
                 const std::string& path,
                 std::string_view content,
                 const Node* root,
                 IndexTotals totals,
                 const std::function<bool()>& go_on);
StatusOr<LoadedIndex> LoadIndex(FileSystem& files,
                                const std::string& path,
                                std::string_view content);

}  // namespace mainstay::mvcc
