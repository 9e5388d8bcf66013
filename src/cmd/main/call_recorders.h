// Checks the flags of the audit log and of tracing, and starts these two features.
#pragma once

#include <string>

#include "api/rpc/call_observer.h"
#include "base/common/metrics.h"
#include "base/common/status.h"
#include "cmd/main/config.h"

namespace mainstay::main {

// Checks the --audit-log-* and --distributed-tracing-* flags. Returns an error message, or an empty
// string.
std::string CheckCallRecorders(const Config& config);

// Starts the audit log and the tracer, each only if `config` enables it. Fails if the audit log's
// file cannot be opened. `metrics` must outlive the result.
// REQUIRES: `config` has passed CheckCallRecorders().
StatusOr<rpc::CallRecorders> OpenCallRecorders(const Config& config, MetricRegistry& metrics);

}  // namespace mainstay::main
