// Which backups and log pieces are no longer needed.
//
// Invariants  I1 the two newest backups stay.
//             I2 the backup from which a kept piece is replayed stays.
//             I3 the present time plays no part, and one jump of the clock ages the log by at most
//                a seventh of its period.
//             I4 a backup that cannot be read neither counts nor is removed, and keeps its WAL.
//             I5 an object is removed only if two separate readings of the archive agree on it.
// Threads     The caller's.
#pragma once

#include <chrono>
#include <cstdint>
#include <string_view>
#include <vector>

#include "member/backup/archive.h"

namespace mainstay::backup {

struct Retention {
  // Keeps the last backup in each of the newest `count` periods that have one.
  struct Rule {
    uint32_t count;
    std::chrono::seconds period;
  };
  std::vector<Rule> rules;
  std::chrono::seconds log{0};  // 0: the log is not saved
};
// Reads "24h 7d 4w" and "7d".
StatusOr<Retention> ParseRetention(std::string_view keep, std::string_view keep_log);

// True if `later` does not continue `earlier`, because the cluster was restored or made again.
bool WentBack(const Label& earlier, const Label& later);

struct Expired {
  std::vector<Label> backups, pieces;
};
// REQUIRES: both lists are sorted, and there is a backup.
Expired FindExpired(const Retention& retention,
                    const std::vector<Label>& backups,
                    const std::vector<Label>& pieces);

// Removes what has expired. `verified` was just made and stays. Aborted if there is a later series.
Status Prune(Archive& archive, const Retention& retention, const Label& verified);

}  // namespace mainstay::backup
