// Registers the metrics for the process's resource usage, the version and the feature gates.
#pragma once

#include "base/common/metrics.h"
#include "cmd/config/config.h"

namespace mainstay::cmd::main {

// Registers the process_* and os_fd_* metrics, which are read from the kernel at each scrape.
void AddProcessMetrics(MetricRegistry& metrics);
// Registers the constant metrics for the versions and the feature gates, such as
// etcd_server_version and mainstay_build_info. Also registers those of etcd that always stay 0.
void AddBuildMetrics(MetricRegistry& metrics, const Config& config);

// Adds etcd's histogram of backend commits, and returns it for RocksEnvironment::commit_seconds.
Histogram& AddBackendCommitMetric(MetricRegistry& metrics);

}  // namespace mainstay::cmd::main
