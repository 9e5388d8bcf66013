// What the commands on backups share: their flags, and the way from a URL to a snapshot file.
//
// Threads  One.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "backup/rebuild.h"
#include "cli/command.h"
#include "cli/scratch_dir.h"

namespace mainstay::cli {

// Adds the flags that OpenBackups() reads, and --scratch-dir.
std::vector<FlagSpec> WithBackupFlags(std::vector<FlagSpec> flags);
// Adds those, and --backup, --at and --revision.
std::vector<FlagSpec> WithMomentFlags(std::vector<FlagSpec> flags);

struct OpenedBackups {
  std::unique_ptr<backup::Target> target;
  backup::Packer packer;
  ClusterId cluster;
  // It borrows this object.
  backup::Archive archive() const { return {*target, packer, cluster}; }
};
// `source` is a URL or the path of a directory.
StatusOr<OpenedBackups> OpenBackups(const FlagSet& flags, const std::string& source);

// Writes the moment that the flags name into the new file `path`. `flag_prefix` comes before
// "backup", "at" and "revision".
StatusOr<backup::Rebuilt> RebuildFrom(const FlagSet& flags,
                                      const std::string& source,
                                      const std::string& path,
                                      const std::string& flag_prefix = "");
std::string Describe(const backup::Rebuilt& rebuilt);

// True for a URL, and for a directory that is not a member's.
bool HoldsBackups(const std::string& source);

// Returns a snapshot file for a URL, a directory of backups, a stopped member's data directory, or
// a snapshot file. It writes `spare_path` if it has to make one.
StatusOr<std::string> FindSnapshot(const FlagSet& flags,
                                   const std::string& source,
                                   const std::string& spare_path,
                                   const std::string& flag_prefix = "");
Status SnapshotOfDataDir(const std::string& data_dir, const std::string& path);

// Prints the error, if there is one, and returns the exit code.
int ExitWith(const Status& status);

// Prints a table, or with "-w json" a list of objects whose values are strings.
Status PrintRows(const FlagSet& flags,
                 const std::vector<std::string>& head,
                 const std::vector<std::vector<std::string>>& rows);

}  // namespace mainstay::cli
