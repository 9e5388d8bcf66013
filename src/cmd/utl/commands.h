// The commands of mainstayutl. Each function returns one command with its subcommands.
#pragma once

#include "cmd/cli/command.h"

namespace mainstay::cli {

Command SnapshotStatusCommand();
Command SnapshotRestoreCommand();
Command SnapshotLsCommand();
Command SnapshotGetCommand();
Command SnapshotDiffCommand();
Command SnapshotUnpackCommand();
Command UtilityRestoreCommand();
Command UtilityDrillCommand();
Command UtilityLogCommand();
Command UtilityDefragCommand();
Command UtilityExportCommand();

// Returns the whole command tree of mainstayutl.
Command MainstayutlRoot();

}  // namespace mainstay::cli
