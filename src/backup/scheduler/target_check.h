// Tests what a machine's credentials may do on a backup target, and whether its key file fits the
// existing backups. This is the work of `mainstayctl backup check`.
//
// Invariants  I1 A check writes and deletes only in directories named "check-TIME-RANDOM", which the
//                catalog ignores. Each check has its own directory, so concurrent checks and running
//                backups are not disturbed.
//             I2 A check deletes what it has written, and says so if it cannot. If the target
//                refuses deletions, the check completes no large object.
// Threads     The work runs on the caller's thread.
// Limits      Each test takes at most a minute. The key is tested on 100 backups per lineage.
#pragma once

#include <optional>

#include "backup/environment.h"
#include "backup/format/archive.h"
#include "backup/settings.h"
#include "proto/mainstay/backup.pb.h"

namespace mainstay::backup {

// Tests the target `settings.url` with `settings.credentials_file`, and returns one finding for each
// test. The keys in `codec` are tested on the backups in `own`, or else on each lineage.
// Also deletes what earlier checks have left behind. `control` cancels the work. Fails only if the
// target cannot be opened, for example because the URL is invalid.
StatusOr<BackupCheckResult> CheckTarget(const Environment& env,
                                        const Settings& settings,
                                        const FrameCodec& codec,
                                        const std::optional<LineageDir>& own,
                                        const WorkControl& control);

}  // namespace mainstay::backup
