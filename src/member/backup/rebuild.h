// Rebuilds a moment of a cluster from a backup and the log after it, as a snapshot file.
//
// Invariants  I1 the result is the moment that was asked for, or an error that says how far the
//                archive reaches. A gap or a damaged piece is never skipped.
//             I2 entries of two histories are never mixed.
// Threads     The caller's. It only reads the target.
// Errors      Those of Archive and Replay. OutOfRange if the archive lacks the moment, and
//             FailedPrecondition if it has several that fit.
// Limits      The scratch directory holds one snapshot file and one store.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "member/backup/archive.h"

namespace mainstay::backup {

// Without a revision, a time or `backup_only` it is the newest moment.
struct Moment {
  std::optional<Label> backup{};  // to begin with; by default the newest that fits
  int64_t revision = 0;
  std::optional<WallTime> time{};
  bool backup_only = false;
  // --at latest: the newest saved state is wanted even if it may not be the end of the history.
  bool confirmed = false;
};

struct Rebuilt {
  Manifest base;
  uint64_t index = 0;
  int64_t revision = 0;
  WallTime time{0};  // of the last request, or of the backup
  uint32_t hash = 0;
  int64_t keys = 0;
  // If the newest state was requested: why the history may go on beyond this one. Empty if the
  // target proves that it does not. The caller must not use such a result without saying so.
  std::string doubt{};
};

// Writes the new file `path`, and may use `path` + ".store" meanwhile. If a running cluster has
// announced entries that are not archived yet, it waits a few rounds of the backup lease for them.
StatusOr<Rebuilt> Rebuild(Archive& archive, const Moment& moment, const std::string& path);

}  // namespace mainstay::backup
