// The histories that have backups on a target, and the choice between them.
//
// Invariants  I1 of several histories, one is chosen only if the operator named it, or if all the
//                others are its predecessors and have not written since their successors began.
//             I2 that decision never compares the clocks of two histories.
// Threads     The caller's. It only reads the target.
// Sources     docs/backups.md, "Histories"; docs/decisions.md, D100.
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
  // The name that --history takes. It is the history ID, unless the directory has none or shares it
  // with another directory. Then it is dir.id().
  uint64_t id = 0;
  std::optional<HistoryRecord> record{};  // absent if an older version wrote the directory
  std::optional<BackupLeaseRecord> lease{};      // absent if it is missing or unreadable
  std::vector<Label> backups{};
  Label end{};                   // the last backup or WAL segment; its series is 0 if there is none
  int64_t highest_revision = 0;  // that the history is known to have served
  std::optional<int64_t> keys{};
  WallTime last_seen{0};  // when it last wrote to the target, by its own clocks
  Status damage{};        // why the backup lease or the newest manifest is unreadable
  Status error{};         // set by ReadCatalog() if the directory could not be read at all

  uint64_t history_id() const { return record ? record->history.id : 0; }
  bool empty() const { return !lease && end.series == 0 && damage.ok() && error.ok(); }
};
using Catalog = std::vector<StoredHistory>;

// Reads one directory. Fails with the errors of Target; unreadable objects only set `damage`.
StatusOr<StoredHistory> ReadHistory(Archive& archive);
// Reads all directories that hold a history. Fails only if the target cannot be listed.
StatusOr<Catalog> ReadCatalog(Target& target, const FrameCodec& packer);
// Returns the history that has this name, or null.
const StoredHistory* FindHistory(const Catalog& catalog, uint64_t id);
// Returns the last of the histories that have followed `history` one after another, or null if none
// has. If they form several chains, it takes the longest, and ChooseHistory() refuses to choose.
const StoredHistory* NewestSuccessor(const Catalog& catalog, const StoredHistory& history);

// Returns 16 hex digits.
std::string HistoryName(uint64_t id);
// Returns one line that helps an operator to recognize the history.
std::string DescribeHistory(const StoredHistory& history);

// The values of --history and --cluster-id.
struct HistoryFilter {
  std::optional<uint64_t> history{};
  std::optional<ClusterId> cluster{};
};
// Returns the histories that pass the filter. NotFound, with a list of all, if there is none.
StatusOr<std::vector<const StoredHistory*>> FilterHistories(const Catalog& catalog,
                                                            const HistoryFilter& filter);

struct HistoryChoice {
  const StoredHistory* history;  // points into the catalog
  std::string reason;            // completes the sentence "It was chosen because ..."
};
// Returns the history that holds `moment`. FailedPrecondition, with a list of the candidates, if
// the operator has to choose. NotFound if nothing fits.
StatusOr<HistoryChoice> ChooseHistory(const Catalog& catalog,
                                      const HistoryFilter& filter,
                                      const Moment& moment);

// Returns the highest revision that clients of `history` may have seen, as far as the target knows.
// It covers every history that is not provably unrelated, and fails if one of those is unreadable.
StatusOr<int64_t> HighestRelatedRevision(const Catalog& catalog, const StoredHistory& history);

// Returns the smallest multiple of `bump` that lifts `revision` above `highest` by at least half of
// `bump`. That half is the margin for writes that were never archived. Whole multiples give the same
// result on every member, even if `highest` still grows a little. REQUIRES: bump > 0.
uint64_t BumpAbove(int64_t revision, int64_t highest, uint64_t bump);

}  // namespace mainstay::backup
