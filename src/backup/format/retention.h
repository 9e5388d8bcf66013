// Decides which full backups and archived WAL segments have expired, and deletes them.
//
// Invariants  I1 The two newest backups are kept.
//             I2 A backup is kept if a retained WAL segment needs it as the start of a replay.
//             I3 Age is measured between the objects' own timestamps, not against the current time.
//                A single jump of the clock can age an object by at most a seventh of its
//                retention period.
//             I4 An unreadable backup is not deleted and does not count toward the retention rules.
//                The WAL segments after it are kept.
//             I5 An object is deleted only if two separate listings of the archive agree that it
//                has expired.
//             I6 An immutable object does not fail the deletion. It is tried again the next time.
//             I7 A backup that an operator has requested is kept for kRequestedBackupAge, as long as
//                it is among the newest kRequestedBackupsMax such backups.
// Threads     The functions run on the caller's thread.
#pragma once

#include <chrono>
#include <cstdint>
#include <string_view>
#include <vector>

#include "backup/format/archive.h"

namespace mainstay::backup {

inline constexpr std::chrono::days kRequestedBackupAge{7};
inline constexpr size_t kRequestedBackupsMax = 8;

// The parsed values of --backup-keep and --backup-keep-log.
struct Retention {
  // A rule divides time into periods of length `period` and keeps the last backup of each period.
  // It applies to the newest `count` periods that contain a backup.
  struct Rule {
    uint32_t count;
    std::chrono::seconds period;
  };
  std::vector<Rule> rules;
  std::chrono::seconds log{0};  // How long to keep the archived WAL. 0 turns WAL archiving off.
};
// Parses the values of --backup-keep (such as "24h 7d 4w") and --backup-keep-log (such as "7d").
StatusOr<Retention> ParseRetention(std::string_view keep, std::string_view keep_log);

// Returns true if `later` has a lower index or revision than `earlier`, which means that the
// cluster was restored or recreated in between.
bool WentBack(const Label& earlier, const Label& later);

struct Expired {
  std::vector<Label> backups, segments;
  std::vector<Label> orphans{};  // Snapshots without a manifest. FindExpired() leaves this empty.
};
// Returns the backups and WAL segments that `retention` does not keep.
// REQUIRES: Both lists are sorted, and `backups` is not empty.
Expired FindExpired(const Retention& retention,
                    const std::vector<Label>& backups,
                    const std::vector<Label>& segments);

// Returns Internal if `expired` contains one of the two newest backups, or a WAL segment that can be
// replayed on one of them. Prune() checks this before it deletes anything. The check shares no code
// with FindExpired(), and it returns an error because a bug in backups must not stop the member.
// REQUIRES: All lists are sorted.
Status CheckNewestAreKept(const std::vector<Label>& backups,
                          const std::vector<Label>& segments,
                          const Expired& expired);

// The expired backups, snapshots and WAL segments that an immutable target does not let go yet.
struct Undeleted {
  size_t count = 0;
  Status refusal{};  // The target's response to the first deletion that it refused.
};
// Deletes the expired backups, WAL segments and lease records. `verified` is the backup that was
// just written, and is never deleted. If `undeleted` is not null, it receives what is still
// immutable. Returns Aborted if another member has since taken over writing the backups and has
// started a new timeline.
Status Prune(Archive& archive,
             const Retention& retention,
             const Label& verified,
             Undeleted* undeleted = nullptr);

}  // namespace mainstay::backup
