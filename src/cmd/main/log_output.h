// Writes the server log to the destinations in --log-outputs. Each has a background thread, so a
// destination that blocks delays neither the caller nor the other destinations.
//
// Threads     Any thread may write log lines.
// Limits      Each destination queues at most 8,192 lines, and then drops the oldest ones.
//             The last 512 KiB of the log also stay in memory, for support bundles.
#pragma once

#include <memory>
#include <string>

#include "base/common/log.h"
#include "base/common/status.h"
#include "cmd/config/config.h"

namespace mainstay::cmd::main {

// Opens all destinations in --log-outputs, and returns a LogSink that writes each log line to all
// of them. Fails if a file cannot be opened or --log-rotation-config-json is malformed.
// REQUIRES: `config` has passed Validate().
StatusOr<std::unique_ptr<LogSink>> OpenLogOutputs(const Config& config);

// Returns the last lines that were logged through the sinks of OpenLogOutputs(), oldest first. Each line
// ends with a newline.
std::string RecentLogLines();

// Sets the process's log level. Returns an error message if `name` is not a level, or else an empty
// string.
std::string SetLogLevelByName(const std::string& name);

}  // namespace mainstay::cmd::main
