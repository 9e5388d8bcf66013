// Judges and formats the responses for `mainstayctl backup`.
//
// Threads     The functions are pure: they perform no I/O and read no clock.
// Sources     docs/backups/commands.md.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "base/common/status.h"
#include "cmd/session/session.h"
#include "proto/mainstay/backup.pb.h"

namespace mainstay::cli {

// Returns the age beyond which a backup is overdue, if one is due every `interval_seconds`. The alert
// MainstayBackupTooOld allows the same half hour for writing the backup.
inline int64_t BackupOverdueSeconds(int64_t interval_seconds) {
  return 2 * interval_seconds + 1800;
}

// Returns the member's unresolved failure of `step` (see BackupError.step), or null.
const BackupError* FindBackupError(const MemberBackups& member, std::string_view step);
// Returns the member that knows most about the backups, or null if no member has --backup-to. That is
// the holder of the backup lease, unless it cannot reach the target and another member can.
const MemberBackups* BestInformedMember(const BackupResponse& cluster);
// Returns the reasons why no member of `cluster` writes backups, one for each member that has one.
std::vector<std::string> ExplainMissingWriter(const BackupResponse& cluster);

// Returns the verdict on the backups. `listing` is the content of the target, or why it is unknown.
// REQUIRES: A member of `cluster` has --backup-to.
BackupStatusReport JudgeBackups(const BackupResponse& cluster,
                                const StatusOr<BackupListing>& listing);

// Returns the output of `backup status`. REQUIRES: `report` is a result of JudgeBackups().
std::string RenderBackupStatus(const Session& session, const BackupStatusReport& report);
// Returns the output of `backup now`, for a backup that `member` has made.
std::string RenderNewBackup(const BackupInfo& backup, const MemberBackups& member);
// Returns the output of `backup list`.
std::string RenderBackupListing(const Session& session, const BackupListing& listing);
// Returns the output of `backup check`.
std::string RenderBackupCheck(const BackupCheckReport& report);

}  // namespace mainstay::cli
