// Declares the commands that the command-line tools have in common.
#pragma once

#include "cmd/cli/command.h"

namespace mainstay::cmd {

// Returns the `version` command, which prints the etcd and Mainstay versions.
Command VersionCommand();
// Returns the `options` command, which lists the global flags, including hidden ones.
Command OptionsCommand();
// Returns the `completion` command, which prints a shell completion script.
Command CompletionCommand();
// Returns the `help` command, which prints the help of another command.
Command HelpCommand();

}  // namespace mainstay::cmd
