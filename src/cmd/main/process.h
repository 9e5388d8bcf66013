// The server process: builds one member from its parts, runs it until a signal or a fatal error,
// and shuts it down.
#pragma once

#include "cmd/main/config.h"

namespace mainstay::main {

// Returns the process's exit code; a signal after readiness ends the process by that signal, as
// etcd does.
int RunProcess(const Config& config, const std::vector<std::string>& command_line);

}  // namespace mainstay::main
