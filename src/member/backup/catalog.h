// Lists the cluster histories that have backups on a target, and chooses the history to restore
// from. A history is an unbroken sequence of committed writes. Each restore begins a new history,
// with its own directory on the target.
//
// Invariants  I1 If there are several histories, one is chosen only if the operator named it, or if
//                all the others are its predecessors and have not written since their successors
//                began.
//             I2 That decision never compares the clocks of two histories.
// Threads     The functions run on the caller's thread and only read from the target.
// Sources     docs/backups/histories.md and decision D100.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "member/backup/archive.h"
#include "member/backup/backup_lease.h"
#include "member/backup/rebuild.h"

namespace mainstay::backup {

// A summary of one history's directory.
struct StoredHistory {
  HistoryDir dir{};
  // The ID that --history accepts. It is the history ID, unless the directory has none or shares it
  // with another directory. In those cases it is dir.id().
  uint64_t id = 0;
  std::optional<HistoryRecord> record{};  // Absent if an older version wrote the directory.
  std::optional<BackupLeaseRecord> lease{};  // Absent if the backup lease is missing or unreadable.
  std::vector<Label> backups{};
  Label end{};  // The last backup or WAL segment. Its timeline is 0 if there is none.
  int64_t highest_revision = 0;  // The highest revision that the history is known to have reached.
  std::optional<int64_t> keys{};
  WallTime last_seen{0};  // When the history last wrote to the target, by its own clocks.
  Status damage{};  // The error if the backup lease or the newest manifest is unreadable.
  Status error{};  // Set by ReadCatalog() if the directory could not be read at all.

  uint64_t history_id() const { return record ? record->history.id : 0; }
  bool empty() const { return !lease && end.timeline == 0 && damage.ok() && error.ok(); }
};
using Catalog = std::vector<StoredHistory>;

// Summarizes the archive's directory. Fails if the target cannot be reached. A damaged object only
// sets StoredHistory::damage.
StatusOr<StoredHistory> ReadHistory(Archive& archive);
// Summarizes every directory that holds a history. Fails only if the target cannot be listed.
StatusOr<Catalog> ReadCatalog(Target& target, const FrameCodec& codec);
// Returns the history with this ID or directory ID, or null if there is none.
const StoredHistory* FindHistory(const Catalog& catalog, uint64_t id);
// Returns the last history in the chain of successors of `history`, or null if it has no successor.
// If there are several chains, returns the end of the longest. ChooseHistory() fails in that case.
const StoredHistory* NewestSuccessor(const Catalog& catalog, const StoredHistory& history);

// Formats a history ID as 16 hex digits.
std::string HistoryName(uint64_t id);
// Returns a one-line description that helps an operator to recognize the history.
std::string DescribeHistory(const StoredHistory& history);

// The values of --history and --cluster-id.
struct HistoryFilter {
  std::optional<uint64_t> history{};
  std::optional<ClusterId> cluster{};
};
// Returns the histories that match `filter`. If none does, returns NotFound with a message that
// lists all histories.
StatusOr<std::vector<const StoredHistory*>> FilterHistories(const Catalog& catalog,
                                                            const HistoryFilter& filter);

struct HistoryChoice {
  const StoredHistory* history;  // Points into the catalog.
  std::string reason;  // Completes the sentence "It was chosen because ...".
};
// Returns the history that contains `moment`. Returns FailedPrecondition, with a list of the
// candidates, if the operator has to choose, and NotFound if no history matches.
StatusOr<HistoryChoice> ChooseHistory(const Catalog& catalog,
                                      const HistoryFilter& filter,
                                      const Moment& moment);

// Returns the highest revision that clients of `history` may have seen, according to the target.
// Every history that cannot be proven unrelated is included. Fails if one of those is unreadable.
StatusOr<int64_t> HighestRelatedRevision(const Catalog& catalog, const StoredHistory& history);

// Returns the amount by which a restore should raise `revision`: the smallest multiple of `bump`
// that exceeds `highest` by at least half of `bump`. That half is a margin for writes that were
// never archived. Rounding to a multiple gives the same result on every member, even if `highest`
// is still growing slightly. Returns `bump` if `revision` is not below `highest`.
// REQUIRES: bump > 0.
uint64_t BumpAbove(int64_t revision, int64_t highest, uint64_t bump);

}  // namespace mainstay::backup
