// backup::Replay loads a snapshot into a scratch store and applies Raft entries to it. It uses the
// server's own state machine, so leases, users, alarms and compactions behave as they did in the
// cluster.
//
// Threads     The class is not thread-safe.
// Errors      Disk errors and errors of snapshot::ImportSnapshotFile() are passed on. Apply()
//             returns Unimplemented for an entry that only another version can apply.
#pragma once

#include <cstdint>
#include <memory>
#include <string>

#include "backup/environment.h"
#include "base/common/status.h"
#include "raft/types.h"
#include "store/mvcc/store.h"

namespace mainstay::membership {
struct View;
}

namespace mainstay::backup {

// Reads and writes all files through the Environment that Open() was given.
class Replay {
 public:
  // Imports the snapshot file into a new store in `dir`. The caller deletes `dir` afterward.
  static StatusOr<std::unique_ptr<Replay>> Open(const Environment& env,
                                                const std::string& snapshot,
                                                const std::string& dir);
  // Replays directly into an existing `store`, continuing from its applied index.
  static StatusOr<std::unique_ptr<Replay>> Open(const Environment& env,
                                                std::unique_ptr<backend::Backend> store);
  virtual ~Replay() = default;

  virtual Index applied() const = 0;
  virtual int64_t revision() const = 0;
  // Returns the members after all entries applied so far.
  virtual std::shared_ptr<const membership::View> members() const = 0;
  // Applies one entry.
  // REQUIRES: The entry's index directly follows applied().
  virtual Status Apply(const raft::Entry& entry) = 0;
  // Ends the alarms of all members that have been removed so far.
  virtual void DisarmRemovedMembers() = 0;
  // Returns a view of the state after all entries applied so far.
  virtual StatusOr<mvcc::ReadView> View() = 0;
  // Writes the current state to the new snapshot file `path`.
  virtual Status Export(const std::string& path) = 0;
};

}  // namespace mainstay::backup
