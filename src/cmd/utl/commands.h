// Declares the commands of mainstayutl, the counterpart of etcdutl. They work on snapshot files,
// backups and the data directories of stopped members.
#pragma once

#include "cmd/cli/command.h"

namespace mainstay::cmd {

// Each of these functions returns the `snapshot` subcommand that it is named after.
Command SnapshotStatusCommand();
Command SnapshotRestoreCommand();
Command SnapshotLsCommand();
Command SnapshotGetCommand();
Command SnapshotDiffCommand();
Command SnapshotUnpackCommand();
// Each of these functions returns the top-level command that it is named after, with its
// subcommands.
Command UtilityCertCommand();
Command UtilityRestoreCommand();
Command UtilityDrillCommand();
Command UtilityLogCommand();
Command UtilityDefragCommand();
Command UtilityExportCommand();

// Returns the whole command tree of mainstayutl.
Command MainstayutlRoot();

}  // namespace mainstay::cmd
