// Compares the backups with the survivors of a lost quorum, for `mainstayctl recover-quorum`.
//
// Invariants  I1 An archive that contradicts a survivor's log never counts as newer.
// Threads     The function blocks, and only reads from the backup target.
// Sources     docs/recovery.md#compare-the-survivors.
#pragma once

#include <cstdint>
#include <string>

#include "base/common/status.h"
#include "cmd/ctl/recovery/survivors.h"

namespace mainstay::cmd {

// The end of the survivors' lineage on the backup target.
struct ArchiveEnd {
  std::string url;
  uint64_t lineage = 0, index = 0;
  int64_t revision = 0, highest_revision = 0;
  WallTime last_written{0};
  std::string doubt{};     // See backup::Rebuilt.
  bool is_newest = false;  // True if it has committed entries that the newest survivor lacks.
  // If `is_newest`, whether it is proved to hold the newest survivor's last committed request.
  bool continues_survivor = false;
};

// Returns the end of the archive that `flags` name. If it is ahead of the survivors, also proves
// that it can be restored, with temporary files in the directory `scratch`.
//
// Returns FailedPrecondition if the archive belongs to another history than the survivors do, or if
// the cluster was already recovered. Errors of the backup target are passed on.
StatusOr<ArchiveEnd> ReadArchiveEnd(const FlagSet& flags,
                                    const Survivors& survivors,
                                    const std::string& scratch);

}  // namespace mainstay::cmd
