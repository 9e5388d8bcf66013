// The commands of mainstayctl, by subject. Each function makes one command with all below it.
#pragma once

#include "cli/command.h"

namespace mainstay::cli {

Command GetCommand();
Command PutCommand();
Command DeleteCommand();
Command TxnCommand();
Command CompactionCommand();
Command WatchCommand();
Command LeaseCommand();
Command EndpointCommand();
Command MemberCommand();
Command AlarmCommand();
Command DefragCommand();
Command MoveLeaderCommand();
Command DowngradeCommand();
Command SnapshotCommand();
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
Command AuthCommand();
Command UserCommand();
Command RoleCommand();
Command LockCommand();
Command ElectCommand();
Command CheckCommand();
Command MakeMirrorCommand();
Command LiveMigrateCommand();
Command VersionCommand();
Command OptionsCommand();
Command CompletionCommand();

// The whole tree of mainstayctl, and that of mainstayutl.
Command ControlRoot();
Command UtilityRoot();

}  // namespace mainstay::cli
