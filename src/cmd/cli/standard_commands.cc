#include "cmd/cli/standard_commands.h"

#include <fmt/format.h>

#include "base/common/semver.h"
#include "base/release/release.h"
#include "cmd/cli/completion.h"

namespace mainstay::cli {
namespace {

constexpr std::string_view kUtilityGroup = "Utility commands";

int RunVersion(Invocation& in) {
  Out(fmt::format("{} version: {}\nAPI version: {}\n", in.program, kEtcdVersion,
                  ParseServerVersion(kEtcdVersion)->Short()));
  // Under etcd's names the output stays exactly what scripts expect.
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
          .summary = "Prints the version",
          .group = std::string(kUtilityGroup),
          .run = RunVersion};
}

Command OptionsCommand() {
  return {.name = "options",
          .summary = "Lists the flags that every command takes",
          .group = std::string(kUtilityGroup),
          .run = RunOptions};
}

Command CompletionCommand() {
  return {
      .name = "completion",
      .arguments = "[bash|zsh|fish|powershell]",
      .summary = "Prints a completion script for a shell",
      .description =
          "Prints a completion script for a shell. To load it in bash:\n\n  source <(mainstayctl "
          "completion bash)",
      .group = std::string(kUtilityGroup),
      .run = RunCompletion,
      .plain_usage_line = true};
}

Command HelpCommand() {
  return {.name = "help",
          .arguments = "[command]",
          .summary = "Explains a command",
          .group = std::string(kUtilityGroup),
          .run = [](Invocation&) { return kExitOk; }};  // RunCommandLine() does it
}

}  // namespace mainstay::cli
