// Where log lines go: --log-outputs, --log-rotation-config-json. A thread of its own writes;
// callers never wait.
//
// Threads  Write(): any.
// Limits   8,192 lines wait; beyond that the oldest are dropped.
#pragma once

#include <memory>

#include "base/common/log.h"
#include "base/common/status.h"
#include "cmd/main/config.h"

namespace mainstay::main {

// REQUIRES: Validate() passed. Errors: a file that cannot be opened, a malformed rotation setting.
StatusOr<std::unique_ptr<LogSink>> OpenLogOutputs(const Config& config);

// Empty, or why the text is no log level.
std::string SetLogLevelByName(const std::string& name);

}  // namespace mainstay::main
