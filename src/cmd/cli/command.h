// Defines the command tree of a command-line tool, finds the command that an argument list selects,
// and generates the help text. The behavior follows spf13/cobra, which etcdctl uses, with prefix
// matching enabled: a command can be abbreviated to any unique prefix of its name.
//
// Threads     Commands are parsed and run on the main thread. Out(), Err() and Fail() are
//             thread-safe.
#pragma once

#include <cstdio>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "cmd/cli/flags.h"

namespace mainstay::cmd {

// Process exit codes. Except for kExitMissing, they have the same values as in etcdctl.
inline constexpr int kExitOk = 0;
inline constexpr int kExitError = 1;
inline constexpr int kExitBadConnection = 2;
inline constexpr int kExitInvalidInput = 3;
inline constexpr int kExitBadFeature = 4;  // A flag has an unsupported value.
inline constexpr int kExitInterrupted = 5;
// Returned only with --fail-if-missing, when a key or lease does not exist or the comparison of a
// `txn` fails. etcdctl has no such exit code.
inline constexpr int kExitMissing = 7;
inline constexpr int kExitBadArguments = 128;

struct Invocation;

// A node of the command tree, such as `lease` or `lease grant`.
struct Command {
  std::string name{};
  std::string arguments{};    // Text after the name in the usage line, such as "<key>".
  std::string summary{};      // One-line help, shown in the parent's command list.
  std::string description{};  // Full help text. If it is empty, the summary is shown.
  std::string examples{};     // Indented lines that follow the usage line.
  std::string group{};        // Heading under which the parent's help lists this command.
  std::vector<FlagSpec> flags{};
  // Flags that this command and all commands below it accept.
  std::vector<FlagSpec> inherited_flags{};
  // Runs the command and returns the exit code. If it is null, the command only groups its
  // subcommands, and invoking it prints its help.
  std::function<int(Invocation&)> run{};
  std::vector<Command> subcommands{};
  bool plain_usage_line = false;  // If true, the usage line does not end with "[flags]".
  // True for a command that etcdctl lacks. An abbreviation selects it only if it matches no command of
  // etcdctl, so that `u` still means `user` although `undelete` exists.
  bool extension = false;
  bool hidden = false;  // If true, the parent's help does not list the command.
  // Hints for words that a user may expect to be subcommands, but that belong to another program.
  std::map<std::string, std::string> elsewhere{};
};

// The parsed command line, which is passed to Command::run.
struct Invocation {
  std::string program;  // Name of the binary, such as "mainstayctl".
  const Command* root = nullptr;
  const Command* command = nullptr;
  std::string path;  // Full name of the command, such as "mainstayctl lease grant".
  FlagSet flags;
  std::vector<FlagSpec> inherited;  // Flags inherited from the parent commands.
  std::vector<std::string> args;    // Positional arguments.
  std::optional<size_t> dash;  // Number of positional arguments before "--", if "--" was given.
};

// The result of FindCommand().
struct CommandMatch {
  std::vector<const Command*> path;  // Commands from the root down to the selected command.
  std::vector<std::string> rest;     // The arguments that remain after removing the command names.
};
// Follows the command names in `args` down the tree, and stops at the first positional argument
// that does not name a subcommand. The path contains only `root` if no name matches.
CommandMatch FindCommand(const Command& root, const std::vector<std::string>& args);

// Returns the usage line, subcommands and flags of the last command in `path`.
std::string UsageText(const std::string& program, const std::vector<const Command*>& path);
// Returns the full --help output of the last command in `path`: its description, its UsageText(),
// and a line that refers to the `options` command.
std::string HelpText(const std::string& program, const std::vector<const Command*>& path);

// Parses `args`, runs the selected command, and returns the exit code. `args` does not include the
// name of the binary. A usage error is printed to stderr and returns kExitError.
int RunCommandLine(const std::string& program,
                   const Command& root,
                   const std::vector<std::string>& args);

// Returns true if the binary was invoked as etcdctl or etcdutl. It then keeps even their unhelpful
// errors and exit codes, and only adds hints (decision D169).
bool ActsAsEtcdTool(std::string_view program);

// Prints "Hint: text" to stderr.
void Hint(std::string_view text);
// Prints "Error: text" to stderr and returns `code`.
int Fail(int code, std::string_view text);
// Writes `text` to stdout and flushes it. Kills the process with SIGPIPE if stdout is a broken
// pipe.
void Out(std::string_view text);
// Writes `text` to stderr.
void Err(std::string_view text);

}  // namespace mainstay::cmd

// Evaluates `step`, which yields an exit code. If that code is not kExitOk, the calling function
// returns it.
#define MS_RETURN_IF_FAILED(step)                                                    \
  do {                                                                               \
    if (const int ms_exit_code = (step); ms_exit_code != ::mainstay::cmd::kExitOk) { \
      return ms_exit_code;                                                           \
    }                                                                                \
  } while (false)
