#include "cmd/cli/standard_commands.h"

#include <fmt/format.h>

#include "base/common/semver.h"
#include "base/release/release.h"
#include "cmd/cli/completion.h"

namespace mainstay::cmd {
namespace {

constexpr std::string_view kUtilityGroup = "Utility commands";

int RunVersion(Invocation& in) {
  Out(fmt::format("{} version: {}\nAPI version: {}\n", in.program, kEtcdVersion,
                  ParseServerVersion(kEtcdVersion)->Short()));
  // When invoked as etcdctl or etcdutl, omit the Mainstay lines, because scripts parse this output.
  if (!in.program.starts_with("etcd")) {
    Out(fmt::format("Mainstay version: {}\nGit SHA: {}\n", release::kVersion, release::kCommit));
  }
  return kExitOk;
}

int RunOptions(Invocation& in) {
  Out("The following options can be passed to any command:\n\n");
  Out(FlagUsages(in.root->inherited_flags, true));
  return kExitOk;
}

int RunCompletion(Invocation& in) {
  const auto usage = [&](const std::string& text) {
    Fail(kExitError, text);
    Err(UsageText(in.program, {in.root, in.command}) + "\n");
    return kExitError;
  };
  if (in.args.size() != 1) {
    return usage(fmt::format("accepts 1 arg(s), received {}", in.args.size()));
  }
  const std::string script = CompletionScript(in.program, *in.root, in.args[0]);
  if (script.empty()) {
    return usage(fmt::format("invalid argument \"{}\" for \"{}\"", in.args[0], in.path));
  }
  Out(script);
  return kExitOk;
}

}  // namespace

Command VersionCommand() {
  return {.name = "version",
          .summary = "Prints the version of this tool and of the etcd API that it supports",
          .group = std::string(kUtilityGroup),
          .run = RunVersion};
}

Command OptionsCommand() {
  return {.name = "options",
          .summary = "Lists the global flags, which every command accepts",
          .group = std::string(kUtilityGroup),
          .run = RunOptions};
}

Command CompletionCommand() {
  return {.name = "completion",
          .arguments = "[bash|zsh|fish|powershell]",
          .summary = "Prints a completion script for a shell",
          .description =
              "Prints a script that completes command and flag names in the given shell. For\n"
              "example, to load the script for mainstayctl into bash:\n\n"
              "  source <(mainstayctl completion bash)",
          .group = std::string(kUtilityGroup),
          .run = RunCompletion,
          .plain_usage_line = true};
}

Command HelpCommand() {
  return {.name = "help",
          .arguments = "[command]",
          .summary = "Prints the help for a command",
          .group = std::string(kUtilityGroup),
          // RunCommandLine() prints the help itself and never calls this function.
          .run = [](Invocation&) { return kExitOk; }};
}

}  // namespace mainstay::cmd
