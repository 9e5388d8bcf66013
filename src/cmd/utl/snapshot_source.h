// What the commands on backups share: their flags, and the way from a URL to a snapshot file.
//
// Threads  One.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "cmd/cli/command.h"
#include "cmd/utl/scratch_dir.h"
#include "member/backup/catalog.h"
#include "member/backup/rebuild.h"

namespace mainstay::cli {

// Adds the flags that OpenBackups() reads, and --scratch-dir.
std::vector<FlagSpec> WithBackupFlags(std::vector<FlagSpec> flags);
// Adds those, and --backup, --at and --revision.
std::vector<FlagSpec> WithPointInTimeFlags(std::vector<FlagSpec> flags);

struct OpenedBackups {
  std::unique_ptr<backup::Target> target;
  backup::FrameCodec codec;
  backup::Catalog catalog;
  // The result borrows this object.
  backup::Archive archive(const backup::StoredHistory& history) const {
    return {*target, codec, history.dir};
  }
};
// `source` is a URL or the path of a directory.
StatusOr<OpenedBackups> OpenBackups(const FlagSet& flags, const std::string& source);
// Reads --history and --cluster-id. --to-history replaces both if `flag_prefix` is "to-".
StatusOr<backup::HistoryFilter> ReadHistoryFilter(const FlagSet& flags,
                                                  const std::string& flag_prefix = "");

struct RebuiltState : backup::Rebuilt {
  uint64_t history = 0;
  std::string reason;  // why that history was chosen
  // The highest revision that clients may have seen (backup::HighestRelatedRevision()).
  StatusOr<int64_t> highest_revision;
};
// Writes the moment that the flags name into the new file `path`. `flag_prefix` comes before
// "history", "backup", "at" and "revision". The caller must report the result's doubt and reason.
StatusOr<RebuiltState> RebuildQuietly(const FlagSet& flags,
                                      const std::string& source,
                                      const std::string& path,
                                      const std::string& flag_prefix = "");
// The same, but it prints the chosen history to standard error. If the state may not be the end of
// that history, it fails, or with --at latest it warns.
StatusOr<RebuiltState> RebuildFrom(const FlagSet& flags,
                                   const std::string& source,
                                   const std::string& path,
                                   const std::string& flag_prefix = "");
std::string Describe(const RebuiltState& rebuilt);
// Prints a warning if clients have seen a higher revision than the rebuilt one.
void WarnIfRevisionGoesBack(const RebuiltState& rebuilt);

// True for a URL, and for a directory that is not a member's.
bool HoldsBackups(const std::string& source);

// Returns a snapshot file for a URL, a directory of backups, a stopped member's data directory, or
// a snapshot file, which may be compressed. It writes `temp_path` if it has to make one.
StatusOr<std::string> FindSnapshot(const FlagSet& flags,
                                   const std::string& source,
                                   const std::string& temp_path,
                                   const std::string& flag_prefix = "");

// Prints the error, if there is one, and returns the exit code.
int ExitWith(const Status& status);

// Prints a table, or with "-w json" a list of objects whose values are strings.
Status PrintRows(const FlagSet& flags,
                 const std::vector<std::string>& head,
                 const std::vector<std::vector<std::string>>& rows);

}  // namespace mainstay::cli
