// backup::Duty: decides which member writes the backups, through one small object on the target.
//
// The member on duty rewrites the object in every round. Another one takes over when the object
// stops changing, or when the holder offers it. A claim counts once it has survived a round.
//
// Invariants  I1 no clocks of two machines are compared.
//             I2 a race can put two members on duty for a round. That only repeats work, because
//                both write committed state under names that say what it is.
// Threads     One at a time.
// Errors      Those of Target. AlreadyExists if an unrecognized writer keeps writing the object.
#pragma once

#include <chrono>
#include <functional>
#include <optional>
#include <string>

#include "member/backup/archive.h"

namespace mainstay::backup {

struct BackupLeaseRecord {
  MemberId member{};
  bool offered = false;  // a follower whose own backups work should take over
  LogPoint point{};      // what the member had applied
  WallTime as_of{0};     // all that was acknowledged by then lies at or before `point`
  uint32_t series = 0;
  uint64_t saved = 0;  // the index up to which that series is on the target
  bool log_failing = false;
  // The member's WAL cannot continue at `saved`. Any member whose WAL can should take over.
  bool gap = false;
  int64_t revision = 0;  // at `point`; 0 if an older version wrote the record
  int64_t keys = 0;
  // The value of --backup-log-every; 0 if the WAL is not archived.
  std::chrono::milliseconds log_every{0};
  std::optional<HistoryRecord> history{};
};
StatusOr<BackupLeaseRecord> ReadBackupLease(Archive& archive);

class BackupLease {
 public:
  // Borrows the archive and the clock. `round` is the time between two calls of Read().
  BackupLease(Archive& archive, const Clock& clock, std::chrono::nanoseconds round);

  // Begins a round. Afterwards held() says whether this member is on duty.
  Status Read();
  // Renews or claims the duty if that is this member's turn. `is_own` says whether a point is in
  // its history. REQUIRES: Read() succeeded, and the member has caught up since.
  Status Write(const BackupLeaseRecord& own, const std::function<bool(const LogPoint&)>& is_own);
  bool held() const { return held_; }
  // What the last successful Read() found. Absent if the object is missing or unreadable.
  const std::optional<BackupLeaseRecord>& record() const { return record_; }
  // How long a lease stays valid without being renewed.
  std::chrono::nanoseconds patience() const { return patience_; }

 private:
  Archive& archive_;
  const Clock& clock_;
  const std::chrono::nanoseconds round_;
  bool held_ = false;
  std::string last_written_, last_held_;
  std::optional<std::string> seen_;  // empty if the object is absent
  std::optional<BackupLeaseRecord> record_;
  MonoTime read_began_{0};
  MonoTime seen_since_{0};
  std::chrono::nanoseconds patience_{0};
  bool changed_ = false;
  int foreign_changes_ = 0;
};

}  // namespace mainstay::backup
