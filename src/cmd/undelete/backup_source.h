// Finds and opens the backups of a running cluster. The first of these sources applies:
//
// 1. The target that the operator names, with the operator's key and credentials.
// 2. The settings of a member on this host (backup/member_process.h).
// 3. The target that the members report, with the operator's key and credentials.
//
// A server may be hostile, so the third source has two limits.
//
// Invariants  I1 A server never chooses the host that receives the operator's credentials.
//             I2 A server never chooses the backups whose values are written back to it.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <string>

#include "backup/member_process.h"
#include "cmd/undelete/past_reader.h"
#include "cmd/utl/snapshot_source.h"

namespace mainstay::undelete {

struct BackupSource {
  std::unique_ptr<backup::MemberProcess> member{};  // Null unless `opened` uses its settings.
  cmd::OpenedBackups opened{};
  std::map<uint64_t, std::string> member_names{};  // By member ID.
};

// Opens the backups of `cluster`. The command has the flags of WithBackupFlags(), --env-file, and
// --from for the target. Returns NotFound if the cluster makes no backups.
StatusOr<BackupSource> OpenBackupSource(const Cluster& cluster,
                                        const cmd::FlagSet& flags,
                                        Purpose purpose);

}  // namespace mainstay::undelete
