// Starts the audit log and tracing.
#pragma once

#include <string>

#include "api/rpc/call_observer.h"
#include "base/common/metrics.h"
#include "base/common/status.h"
#include "cmd/config/config.h"

namespace mainstay::cmd::main {

// Starts the audit log and the tracer, each only if `config` enables it. Fails if the audit log's
// file cannot be opened. `metrics` must outlive the result.
// REQUIRES: `config` has been validated.
StatusOr<api::CallRecorders> OpenCallRecorders(const Config& config, MetricRegistry& metrics);

}  // namespace mainstay::cmd::main
