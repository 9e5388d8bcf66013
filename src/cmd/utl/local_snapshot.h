// Converts the local sources that the `snapshot` commands accept into an uncompressed snapshot
// file. A source is a snapshot file, a gzip or zip file that contains one, or the data directory of
// a stopped member.
//
// Threads     The functions block, and are called from the main thread.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "base/common/status.h"
#include "cmd/cli/flags.h"
#include "cmd/utl/scratch_dir.h"

namespace mainstay::cli {

// The flags that OpenLocalSnapshot() reads. A command that calls it must declare both.
inline constexpr FlagSpec kSourceWalDirFlag = {
    "source-wal-dir", 0, FlagType::kString, "",
    "if the source is a data directory, the --wal-dir that its member used"};
inline constexpr FlagSpec kScratchDirFlag = {
    "scratch-dir", 0, FlagType::kString, "",
    "directory for temporary files (default: $TMPDIR, or else /var/tmp)"};

// Returns true if `source` is a compressed file or a data directory, and so needs
// ConvertToSnapshot(). etcd's database file member/snap/db needs no conversion. It is read as a
// snapshot, as etcdutl reads it.
bool NeedsConversion(const std::string& source);

// Converts the compressed file or data directory `source` into the new snapshot file `output`.
// `wal_dir` is the value of --source-wal-dir. Every error is FailedPrecondition and names `source`.
Status ConvertToSnapshot(const std::string& source,
                         const std::string& wal_dir,
                         const std::string& output);

// An uncompressed snapshot file. A temporary file is deleted when this object is destroyed.
struct LocalSnapshot {
  std::string path;
  // Contains the file if it is temporary, and is null otherwise.
  std::unique_ptr<ScratchDir> scratch = nullptr;
};
// Returns `source` itself if it is an uncompressed snapshot, and otherwise converts it in a scratch
// directory. Creating that directory forks, so call this function before starting any thread.
StatusOr<LocalSnapshot> OpenLocalSnapshot(const FlagSet& flags, const std::string& source);

}  // namespace mainstay::cli
