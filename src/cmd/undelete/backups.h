// undelete::Backups reads revisions that the running cluster has already compacted. It loads a full
// backup into a scratch store, and replays the archived WAL on it.
//
// Invariants  I1 Backups of another lineage are read only if the operator names it with --lineage.
// Errors      The errors of backup::Inspect() are passed on.
// Limits      The scratch directory holds one snapshot file and one store at a time.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "cmd/undelete/cluster.h"
#include "cmd/undelete/past.h"
#include "cmd/utl/snapshot_source.h"

namespace mainstay::undelete {

// The selected keys at one revision.
struct State {
  int64_t revision = 0;
  std::vector<Item> items{};
};

// The range of revisions that one call of Backups::ReadEarlierChanges() has read.
struct Window {
  int64_t after = 0;  // The changes after this revision were added.
  // The full backup that was read. The times of the changes up to its revision are unknown.
  backup::Label backup{};
  // If the archived WAL ends before the requested revision, this is the state at its end. `items`
  // stays empty if the selection is a prefix.
  std::optional<State> before_gap{};
};

class Backups {
 public:
  // Opens the target `url` with the flags of WithBackupFlags(), and finds the backups of `cluster`.
  // Returns FailedPrecondition if it cannot tell which those are. `any_lineage` lets --lineage name
  // the backups of another lineage. `scratch` is an existing private directory.
  static StatusOr<std::unique_ptr<Backups>> Open(const cli::FlagSet& flags,
                                                 const std::string& url,
                                                 const Cluster& cluster,
                                                 bool any_lineage,
                                                 const std::string& scratch);

  // Returns the ID of the chosen lineage, in the form of --lineage.
  std::string lineage_name() const { return backup::LineageName(lineage_.id); }
  // Waits until the archived WAL reaches `revision`, for at most a few archiving intervals. Returns
  // OK even if the wait times out or the cluster does not archive its WAL.
  Status AwaitRevision(int64_t revision);
  // Extends `log` backward by one full backup: the newest unread one that has changes up to
  // revision `until`. Adds the changes that the backup retains, and those in the archived WAL up to
  // `until`. `log` must already have all changes after `known_after`. Returns nullopt if no such
  // backup is left.
  StatusOr<std::optional<Window>> ReadEarlierChanges(int64_t known_after,
                                                     int64_t until,
                                                     ChangeLog& log);
  // Returns the selected keys at the revision or the time of `moment`.
  StatusOr<State> ReadState(backup::Moment moment, const Selection& selection, ValueFile& values);

 private:
  Backups(cli::OpenedBackups opened, backup::StoredLineage lineage, const std::string& scratch);
  StatusOr<backup::Rebuilt> Inspect(const backup::Moment& moment,
                                    const backup::Inspector& inspector);

  cli::OpenedBackups opened_;
  backup::StoredLineage lineage_;
  backup::Archive archive_;
  const std::string path_;
  std::optional<backup::Label> last_read_;
};

// Returns the selected keys in `source`, which is a snapshot file or the data directory of a
// stopped member. A `revision` of 0 selects its newest state. `flags` and `scratch` are as in
// Backups::Open().
StatusOr<State> ReadSnapshotState(const cli::FlagSet& flags,
                                  const std::string& source,
                                  int64_t revision,
                                  const Selection& selection,
                                  ValueFile& values,
                                  const std::string& scratch);

}  // namespace mainstay::undelete
