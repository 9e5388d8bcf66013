// Builds the command tree of mainstayctl.
#include <algorithm>

#include "cmd/cli/standard_commands.h"
#include "cmd/ctl/commands.h"
#include "cmd/pod/pod_command.h"
#include "cmd/session/session.h"

namespace mainstay::cmd {

Command MainstayctlRoot() {
  Command root{.name = "mainstayctl",
               .summary = "Command-line client for Mainstay and etcd",
               .examples =
                   "  mainstayctl status                             is the cluster healthy?\n"
                   "  mainstayctl history --since 5m                 what changed?\n"
                   "  mainstayctl revert deploy/web -n shop --at 5m  undo an edit\n"
                   "  mainstayctl --certs-dir /etc/kubernetes/pki/etcd status    under kubeadm\n",
               .inherited_flags = GlobalFlags()};
  // A list of the commands themselves would copy each of them, at every start.
  for (const auto make : {GetCommand,        PutCommand,       DeleteCommand,     TxnCommand,
                          CompactionCommand, AlarmCommand,     DefragCommand,     EndpointCommand,
                          MoveLeaderCommand, WatchCommand,     VersionCommand,    LeaseCommand,
                          MemberCommand,     SnapshotCommand,  LockCommand,       ElectCommand,
                          AuthCommand,       UserCommand,      RoleCommand,       CheckCommand,
                          CompletionCommand, DowngradeCommand, MakeMirrorCommand, OptionsCommand,
                          HelpCommand}) {
    root.subcommands.push_back(make());
  }
  const auto add_extension = [&root](Command command) {
    command.extension = true;
    root.subcommands.push_back(std::move(command));
  };
  add_extension(QuotaCommand());
  Command backup = BackupCommand();
  backup.elsewhere["restore"] = "use `mainstayutl restore`";
  add_extension(std::move(backup));
  add_extension(ClusterStatusCommand());
  add_extension(RecoverQuorumCommand());
  add_extension(SupportBundleCommand());
  add_extension(HistoryCommand());
  add_extension(PastCommand());
  add_extension(UndeleteCommand());
  add_extension(RevertCommand());
  add_extension(ConsoleCommand());
  add_extension(DuCommand());
  add_extension(TopCommand());
  add_extension(ClientsCommand());
  add_extension(SlowCommand());
  Command run_pod = RunPodCommand();
  run_pod.hidden = true;  // The command is internal.
  add_extension(std::move(run_pod));
  std::ranges::stable_partition(
      root.subcommands, [](const Command& command) { return command.group == kEverydayGroup; });
  for (const std::string name : {"restore", "drill", "cert", "export"}) {
    root.elsewhere[name] = "use `mainstayutl " + name + "`";
  }
  return root;
}

}  // namespace mainstay::cmd
