// Builds the command tree of mainstayctl.
#include "cmd/cli/standard_commands.h"
#include "cmd/ctl/commands.h"
#include "cmd/session/session.h"

namespace mainstay::cli {

Command MainstayctlRoot() {
  return {
      .name = "mainstayctl",
      .summary = "Command-line client for Mainstay and etcd",
      .inherited_flags = GlobalFlags(),
      .subcommands = {
          GetCommand(),        PutCommand(),           DeleteCommand(),     TxnCommand(),
          CompactionCommand(), AlarmCommand(),         DefragCommand(),     EndpointCommand(),
          MoveLeaderCommand(), WatchCommand(),         VersionCommand(),    LeaseCommand(),
          MemberCommand(),     SnapshotCommand(),      LockCommand(),       ElectCommand(),
          AuthCommand(),       UserCommand(),          RoleCommand(),       CheckCommand(),
          CompletionCommand(), DowngradeCommand(),     MakeMirrorCommand(), LiveMigrateCommand(),
          QuotaCommand(),      ClusterStatusCommand(), OptionsCommand(),    HelpCommand()}};
}

}  // namespace mainstay::cli
