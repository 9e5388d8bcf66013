// undelete::Backups reads the part of the past that the running cluster has compacted. It loads a
// full backup into a scratch store, and replays the archived WAL on it.
//
// Invariants  I1 Backups of another history are read only if the operator names it with --history.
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

// What Backups::ReadEarlierChanges() has read.
struct Window {
  int64_t after = 0;  // The changes after this revision were added.
  // The backup's revision and time. The changes up to that revision lack their times.
  backup::Label backup{};
  // Set if the archived WAL ends before the requested revision. It is the last state that was
  // reached. Its items are read only for a key or a namespace.
  std::optional<State> before_gap{};
};

class Backups {
 public:
  // Opens the target `url` with the flags of WithBackupFlags(), and finds the backups of `cluster`.
  // Returns FailedPrecondition if it cannot tell which those are. `any_history` lets --history name
  // the backups of another history. `scratch` is an existing private directory.
  static StatusOr<std::unique_ptr<Backups>> Open(const cli::FlagSet& flags,
                                                 const std::string& url,
                                                 const Cluster& cluster,
                                                 bool any_history,
                                                 const std::string& scratch);

  // Returns the ID of the chosen history, in the form of --history.
  std::string history_name() const { return backup::HistoryName(history_.id); }
  // If the cluster is archiving its WAL, waits a few of its rounds for `revision` to reach the
  // target. It is no error if that does not happen.
  Status AwaitRevision(int64_t revision);
  // Reads the newest backup that has not been read and that tells about the revisions up to
  // `until`. Adds its retained changes to `log`, and those of the archived WAL up to `until`. The
  // log must already have all changes after `known_after`. Returns nullopt if no such backup is
  // left.
  StatusOr<std::optional<Window>> ReadEarlierChanges(int64_t known_after,
                                                     int64_t until,
                                                     ChangeLog& log);
  // Returns the selected keys at the revision or the time of `moment`.
  StatusOr<State> ReadState(backup::Moment moment, const Selection& selection, ValueFile& values);

 private:
  Backups(cli::OpenedBackups opened, backup::StoredHistory history, const std::string& scratch);
  StatusOr<backup::Rebuilt> Inspect(const backup::Moment& moment,
                                    const backup::Inspector& inspector);

  cli::OpenedBackups opened_;
  backup::StoredHistory history_;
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
