// Turns what an operator names as a snapshot into a plain snapshot file. It may be such a file, a
// gzip or zip file that holds one, or the data directory of a stopped member.
//
// Threads  One.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "base/common/status.h"
#include "cmd/cli/flags.h"
#include "cmd/utl/scratch_dir.h"

namespace mainstay::cli {

// The flags that this file reads.
inline constexpr FlagSpec kSourceWalDirFlag = {
    "source-wal-dir", 0, FlagType::kString, "",
    "if the source is a data directory: the --wal-dir that its member had"};
inline constexpr FlagSpec kScratchDirFlag = {
    "scratch-dir", 0, FlagType::kString, "",
    "where temporary files go (default: $TMPDIR or /var/tmp)"};

// Returns true if `source` is a compressed file or a data directory. The database file of an etcd
// is a plain snapshot, as it is for etcdutl.
bool NeedsConversion(const std::string& source);

// Writes a compressed file or a data directory as the new snapshot file `output`. Each error names
// `source`. `wal_dir` is the value of --source-wal-dir.
Status ConvertToSnapshot(const std::string& source,
                         const std::string& wal_dir,
                         const std::string& output);

struct LocalSnapshot {
  std::string path;
  std::unique_ptr<ScratchDir> scratch = nullptr;  // holds the file, if it had to be made
};
// Returns `source` itself, or converts it in a scratch directory. It must run before any thread is
// started.
StatusOr<LocalSnapshot> OpenLocalSnapshot(const FlagSet& flags, const std::string& source);

}  // namespace mainstay::cli
