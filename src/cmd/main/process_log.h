// Logs the server's settings at startup, and logs the reason when the process exits.
#pragma once

#include <string_view>

#include "base/common/status.h"
#include "cmd/config/config.h"
#include "cmd/main/start_checks.h"

namespace mainstay::cmd::main {

// Logs the versions and the effective value of every flag.
void LogStart(const Config& config);
// Logs the available resources and the budgets. Warns if the memory cannot cover the budgets.
void LogResources(const Config& config);

// The following functions log why the process exits, flush the log, and return the exit code.

// Logs a fatal error and returns 1.
int LogFatalError(std::string_view message, const Status& status);
// Logs, in etcd's wording, that the member was removed from the cluster. If the member was removed
// while serving clients (`served` is true), returns exit code 0. If an already removed member was
// started again, returns 1.
int LogRemoval(const Status& status, bool served);
// Logs that startup failed in `step`, with advice for the operator, and returns 1.
int LogStartFailure(const Config& config, const StartStep& step, const Status& status);

}  // namespace mainstay::cmd::main
