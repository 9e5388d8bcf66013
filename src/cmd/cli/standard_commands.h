// The commands that describe a binary itself: version, options, completion and help.
#pragma once

#include "cmd/cli/command.h"

namespace mainstay::cli {

Command VersionCommand();
Command OptionsCommand();
Command CompletionCommand();
Command HelpCommand();

}  // namespace mainstay::cli
