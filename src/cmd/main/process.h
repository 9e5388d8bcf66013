// The life cycle of the server process. RunProcess() creates a member with its listeners, thread
// pools and backups. The member runs until a stop signal or a fatal error, and is then shut down.
#pragma once

#include "cmd/config/config.h"

namespace mainstay::cmd::main {

// Runs the server and returns the process's exit code. After SIGTERM or SIGINT it shuts down
// gracefully and then, like etcd, re-raises the signal instead of returning (unless the process has
// PID 1). `command_line` is shown by /debug/vars.
int RunProcess(const Config& config, const std::vector<std::string>& command_line);

}  // namespace mainstay::cmd::main
