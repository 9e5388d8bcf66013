// backup::Replay: a snapshot in a scratch store, to which entries are applied by the server's own
// state machine. Leases, users, alarms and compactions therefore act as they did in the cluster.
//
// Threads  One at a time.
// Errors   Those of the disk and of snapshot::ImportSnapshotFile(). Unimplemented for an entry that only a
//          newer version can apply.
#pragma once

#include <cstdint>
#include <memory>
#include <string>

#include "base/common/status.h"
#include "raft/types.h"
#include "store/mvcc/store.h"

namespace mainstay::backup {

class Replay {
 public:
  // Makes the store in `dir`, which the caller removes afterwards.
  static StatusOr<std::unique_ptr<Replay>> Open(const std::string& snapshot,
                                                const std::string& dir);
  // Continues from the applied index of `store`, and writes to it.
  static StatusOr<std::unique_ptr<Replay>> Open(std::unique_ptr<backend::Backend> store);
  virtual ~Replay() = default;

  virtual Index applied() const = 0;
  virtual int64_t revision() const = 0;
  // REQUIRES: the entry follows applied().
  virtual Status Apply(const raft::Entry& entry) = 0;
  // The state after all entries so far.
  virtual StatusOr<mvcc::ReadView> View() = 0;
  // Writes that state as a new snapshot file.
  virtual Status Export(const std::string& path) = 0;
};

// Writes the store as a new snapshot file, with its digest. `view` is its newest state.
Status WriteSnapshotFile(const backend::Backend& backend,
                         const mvcc::ReadView& view,
                         const std::string& path);

}  // namespace mainstay::backup
