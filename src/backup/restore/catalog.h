// Lists the cluster histories that have backups on a target, and chooses the history to restore
// from. A history is an unbroken sequence of committed writes. Each restore begins a new history,
// with its own directory on the target.
//
// Invariants  I1 If there are several histories, one is chosen only in two cases. Either the
//                operator named it, or all other histories are its predecessors and none has
//                written to the target since it was superseded.
//             I2 The choice never compares the clocks of two histories.
// Threads     The functions run on the caller's thread and only read from the target.
// Sources     docs/backups/histories.md and decision D100.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "backup/format/archive.h"
#include "backup/format/backup_lease.h"
#include "backup/restore/rebuild.h"

namespace mainstay::backup {

// A summary of one directory on the backup target. The directory holds the backups of one cluster,
// from its creation or restore until the next restore.
struct StoredHistory {
  HistoryDir dir{};
  // The ID by which the flag --history selects this directory. Normally this is the history ID (a
  // cluster identifier that changes with each restore). If the history ID is missing or another
  // directory shares it, this field is dir.id().
  uint64_t id = 0;
  std::optional<HistoryRecord> record{};     // Absent if an older Mainstay wrote the directory.
  std::optional<BackupLeaseRecord> lease{};  // Absent if the backup lease is missing or unreadable.
  std::vector<Label> backups{};
  Label end{};  // The last backup or WAL segment. If there is none, `end.timeline` is 0.
  // The highest revision that the backed-up cluster is known to have reached.
  int64_t highest_revision = 0;
  std::optional<int64_t> keys{};
  WallTime last_seen{0};  // The time of the last write to the directory, by the writer's clock.
  Status damage{};  // Not OK if the backup lease or the newest manifest is damaged or unreadable.
  Status error{};   // Not OK if ReadCatalog() could not read the directory at all.

  uint64_t history_id() const { return record ? record->history.id : 0; }
  bool empty() const { return !lease && end.timeline == 0 && damage.ok() && error.ok(); }
};
using Catalog = std::vector<StoredHistory>;

// Reads the archive's directory and returns its summary. Fails if the backup target cannot be
// reached. A damaged object is not a failure, and is reported in StoredHistory::damage.
StatusOr<StoredHistory> ReadHistory(Archive& archive);
// Returns a summary of each backup directory on `target`. Fails only if the backup target cannot be
// listed.
StatusOr<Catalog> ReadCatalog(objstore::Target& target, const FrameCodec& codec);
// Returns the catalog entry for which StoredHistory::id or HistoryDir::id() equals `id`, or null if
// there is none.
const StoredHistory* FindHistory(const Catalog& catalog, uint64_t id);
// Returns the backup directory of the newest cluster that descends from `history` through one or
// more restores. If there are several chains of restores, follows the longest. Returns null if no
// backup in `history` was ever restored.
const StoredHistory* NewestSuccessor(const Catalog& catalog, const StoredHistory& history);

// Formats `id` as 16 hex digits, the form that the flag --history takes.
std::string HistoryName(uint64_t id);
// Returns a one-line description of a backup directory, to help an operator recognize its cluster.
std::string DescribeHistory(const StoredHistory& history);

// The values of --history and --cluster-id.
struct HistoryFilter {
  std::optional<uint64_t> history{};
  std::optional<ClusterId> cluster{};
};
// Returns the backup directories that match `filter`. If none does, returns NotFound with a message
// that lists all directories.
StatusOr<std::vector<const StoredHistory*>> FilterHistories(const Catalog& catalog,
                                                            const HistoryFilter& filter);

struct HistoryChoice {
  const StoredHistory* history;  // Points into the catalog.
  std::string reason;            // Completes the sentence "It was chosen because ...".
};
// Chooses the backup directory from which to restore the state at `moment`. Returns NotFound if no
// directory matches `filter`. If the choice is ambiguous, returns FailedPrecondition with a list of
// the candidates for the operator.
StatusOr<HistoryChoice> ChooseHistory(const Catalog& catalog,
                                      const HistoryFilter& filter,
                                      const Moment& moment);

// Returns the highest revision that clients of the cluster `history` may have seen. A restore must
// start above that revision, because clients assume that revisions never decrease. The same clients
// may have used other clusters with backups on this backup target, such as an earlier restore. The
// result therefore covers all clusters there, except provably unrelated ones. Fails if the backups
// of a covered cluster are unreadable.
StatusOr<int64_t> HighestRelatedRevision(const Catalog& catalog, const StoredHistory& history);

// Returns the amount to add to the backup's `revision` in a restore. `highest` is the highest
// revision that clients are known to have seen, and `bump` is the value of --bump-revision. The new
// revision exceeds `highest` by at least `bump` / 2, a margin for writes that were never archived.
// Returns `bump` if `revision` is not below `highest`.
//
// Each member is restored separately and may see a slightly different `highest`. The amount is
// rounded up to a multiple of `bump`, so that all members get the same result.
// REQUIRES: bump > 0.
uint64_t BumpAbove(int64_t revision, int64_t highest, uint64_t bump);

}  // namespace mainstay::backup
