// backup::BackupLease elects the one member that writes backups. The lease is a small object
// (duty.json) on the backup target. It is unrelated to etcd's leases.
//
// The lease holder rewrites the object in every round. Another member takes over when the object
// stops changing, or when the holder offers the lease. A member that has claimed the lease holds it
// only if its write is still there in the next round.
//
// Invariants  I1 The clocks of different machines are never compared.
//             I2 A race can give the lease to two members for one round. That only duplicates work,
//                because both write committed state, and each object's name identifies its content.
// Threads     The class is not thread-safe.
// Errors      Errors of Target are passed on. Write() returns AlreadyExists if a writer that is not
//             part of this cluster history keeps updating the lease.
#pragma once

#include <chrono>
#include <functional>
#include <optional>
#include <string>

#include "member/backup/archive.h"

namespace mainstay::backup {

// The content of the backup lease, as written by its holder.
struct BackupLeaseRecord {
  MemberId member{};
  // The holder invites a follower whose backups are not failing to take over.
  bool offered = false;
  LogPoint point{};  // The holder's applied position.
  WallTime as_of{0};  // Every write that was acknowledged by this time is at or before `point`.
  uint32_t timeline = 0;
  uint64_t saved = 0;  // The Raft index up to which that timeline is archived on the target.
  bool log_failing = false;  // The holder has repeatedly failed to archive its WAL.
  // The holder's WAL does not reach back to `saved`. Any member whose WAL does should take over.
  bool gap = false;
  int64_t revision = 0;  // The revision at `point`, or 0 if an older version wrote the record.
  int64_t keys = 0;
  // The value of --backup-log-every, or 0 if the WAL is not archived.
  std::chrono::milliseconds log_every{0};
  std::optional<HistoryRecord> history{};
};
// Reads and verifies the backup lease of `archive`. Returns NotFound if there is none.
StatusOr<BackupLeaseRecord> ReadBackupLease(Archive& archive);

class BackupLease {
 public:
  // `archive` and `clock` must outlive this object. `round` is the time between two calls of
  // Read().
  BackupLease(Archive& archive, const Clock& clock, std::chrono::nanoseconds round);

  // Starts a round by reading the lease from the target. Afterward, held() says whether this member
  // holds the lease.
  Status Read();
  // Writes `own` to renew the lease if this member holds it, or to claim it if it is free, expired
  // or offered. Otherwise does nothing. `is_own` returns whether a position is in this member's
  // Raft log.
  // REQUIRES: Read() succeeded, and the member has since caught up with the cluster.
  Status Write(const BackupLeaseRecord& own, const std::function<bool(const LogPoint&)>& is_own);
  bool held() const { return held_; }
  // Returns the lease as of the last successful Read(), or nullopt if it was missing or unreadable.
  const std::optional<BackupLeaseRecord>& record() const { return record_; }
  // Returns how long a lease stays valid without being renewed.
  std::chrono::nanoseconds validity() const { return validity_; }

 private:
  Archive& archive_;
  const Clock& clock_;
  const std::chrono::nanoseconds round_;
  bool held_ = false;
  std::string last_written_, last_held_;
  // The bytes of the last read. They are empty if the object was missing.
  std::optional<std::string> seen_;
  std::optional<BackupLeaseRecord> record_;
  MonoTime read_began_{0};
  MonoTime seen_since_{0};
  std::chrono::nanoseconds validity_{0};
  bool changed_ = false;
  int foreign_changes_ = 0;
};

}  // namespace mainstay::backup
