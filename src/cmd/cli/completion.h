// Generates shell completion scripts from the command tree. The scripts complete the names of
// commands and flags, but not their arguments.
#pragma once

#include <string>
#include <string_view>

#include "cmd/cli/command.h"

namespace mainstay::cmd {

// Returns the completion script for `shell`, which is "bash", "zsh", "fish" or "powershell".
// Returns an empty string for any other shell.
std::string CompletionScript(const std::string& program,
                             const Command& root,
                             std::string_view shell);

}  // namespace mainstay::cmd
