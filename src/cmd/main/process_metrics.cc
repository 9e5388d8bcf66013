#include "cmd/main/process_metrics.h"

#include <dirent.h>
#include <sys/resource.h>
#include <unistd.h>

#include <cstdlib>
#include <fstream>
#include <sstream>
#include <string>

#include "base/release/release.h"
#include "member/state/version.h"

namespace mainstay::cmd::main {
namespace {

struct Stat {
  double cpu_seconds = 0, start_ticks = 0, virtual_bytes = 0, resident_bytes = 0;
};

Stat ReadStat() {
  std::ifstream file("/proc/self/stat");
  std::string text((std::istreambuf_iterator<char>(file)), {});
  if (text.empty()) {
    return {};  // /proc is not mounted, or there is no free file descriptor.
  }
  std::istringstream rest(text.substr(text.rfind(')') + 2));
  std::string skip;
  for (int i = 0; i < 11; ++i) {
    rest >> skip;
  }
  double user = 0;
  double system = 0;
  Stat out;
  rest >> user >> system;
  for (int i = 0; i < 6; ++i) {
    rest >> skip;
  }
  double pages = 0;
  rest >> out.start_ticks >> out.virtual_bytes >> pages;
  out.cpu_seconds = (user + system) / static_cast<double>(sysconf(_SC_CLK_TCK));
  out.resident_bytes = pages * static_cast<double>(sysconf(_SC_PAGESIZE));
  return out;
}

double OpenDescriptors() {
  double count = 0;
  DIR* dir = opendir("/proc/self/fd");
  // NOLINTNEXTLINE(concurrency-mt-unsafe): No other thread uses this directory stream.
  while (dir != nullptr && readdir(dir) != nullptr) {
    ++count;
  }
  if (dir != nullptr) {
    closedir(dir);
  }
  // Do not count ".", ".." and the descriptor of the listing itself.
  return count > 3 ? count - 3 : 0;
}

double DescriptorLimit() {
  rlimit files{};
  getrlimit(RLIMIT_NOFILE, &files);
  return static_cast<double>(files.rlim_cur);
}

// Returns the byte counter `name` ("InOctets" or "OutOctets") from /proc. It covers the whole
// network namespace and not just this process. etcd's process_network_* metrics, which come from
// Prometheus's Go client, use the same counters.
double NetworkOctets(std::string_view name) {
  std::ifstream file("/proc/self/net/netstat");
  for (std::string names, values; std::getline(file, names) && std::getline(file, values);) {
    std::istringstream name_words(names);
    std::istringstream value_words(values);
    std::string n, v;
    while (names.starts_with("IpExt:") && name_words >> n && value_words >> v) {
      if (n == name) {
        return std::strtod(v.c_str(), nullptr);
      }
    }
  }
  return 0;
}

double StartTime() {
  std::ifstream file("/proc/stat");
  for (std::string word; file >> word;) {
    if (word == "btime") {
      double boot = 0;
      file >> boot;
      return boot + ReadStat().start_ticks / static_cast<double>(sysconf(_SC_CLK_TCK));
    }
  }
  return 0;
}

// Registers etcd metrics that always stay at zero in Mainstay, such as those of bbolt and the v2
// store. They are exported because existing dashboards expect them.
void AddAlwaysZeroMetrics(MetricRegistry& registry) {
  const std::vector<double> disk = ExponentialBuckets(0.001, 2, 14);
  // The next two histograms stay empty. etcd times control and progress responses separately, but
  // Mainstay records all watch responses in the watch_stream histogram (api/rpc/services.cc).
  registry.AddHistogram(
      "etcd_debugging_server_watch_send_loop_control_stream_duration_seconds",
      "The total duration in seconds of running through the send loop control stream response.",
      disk);
  registry.AddHistogram(
      "etcd_debugging_server_watch_send_loop_progress_duration_seconds",
      "The total duration in seconds of running through the progress loop control stream response.",
      disk);
  registry.AddCounter("etcd_debugging_store_expires_total", "Total number of expired keys.");
  registry.AddCounter("etcd_debugging_store_watch_requests_total",
                      "Total number of incoming watch requests (new or reestablished).");
  registry.AddGauge("etcd_debugging_store_watchers", "Count of currently active watchers.");
  registry.AddGauge("etcd_grpc_proxy_cache_hits_total", "Total number of cache hits");
  registry.AddGauge("etcd_grpc_proxy_cache_keys_total", "Total number of keys/ranges cached");
  registry.AddGauge("etcd_grpc_proxy_cache_misses_total", "Total number of cache misses");
  registry.AddCounter("etcd_grpc_proxy_events_coalescing_total",
                      "Total number of events coalescing");
  registry.AddGauge("etcd_grpc_proxy_watchers_coalescing_total",
                    "Total number of current watchers coalescing");
  registry.AddGauge("etcd_server_snapshot_apply_in_progress_total",
                    "1 if the server is applying the incoming snapshot. 0 if none.");
  registry.AddHistogram("etcd_debugging_disk_backend_commit_rebalance_duration_seconds",
                        "The latency distributions of commit.rebalance called by bboltdb backend.",
                        disk);
  registry.AddHistogram("etcd_debugging_disk_backend_commit_spill_duration_seconds",
                        "The latency distributions of commit.spill called by bboltdb backend.",
                        disk);
  registry.AddHistogram("etcd_debugging_disk_backend_commit_write_duration_seconds",
                        "The latency distributions of commit.write called by bboltdb backend.",
                        disk);
  registry.AddHistogram("etcd_debugging_snap_save_marshalling_duration_seconds",
                        "The marshalling cost distributions of save called by snapshot.", disk);
  registry.AddHistogram("etcd_debugging_snap_save_total_duration_seconds",
                        "The total latency distributions of save called by snapshot.", disk);
  registry.AddHistogram("etcd_snap_fsync_duration_seconds",
                        "The latency distributions of fsync called by snap.", disk);
  registry.AddHistogram("etcd_snap_db_fsync_duration_seconds",
                        "The latency distributions of fsyncing .snap.db file", disk);
  registry.AddHistogram("etcd_snap_db_save_total_duration_seconds",
                        "The total latency distributions of v3 snapshot save",
                        ExponentialBuckets(0.1, 2, 10));
}

}  // namespace

void AddProcessMetrics(MetricRegistry& metrics) {
  metrics.AddCounterFn("process_cpu_seconds_total",
                       "Total user and system CPU time spent in seconds.",
                       [] { return ReadStat().cpu_seconds; });
  metrics.AddGaugeFn("process_resident_memory_bytes", "Resident memory size in bytes.",
                     [] { return ReadStat().resident_bytes; });
  metrics.AddGaugeFn("process_virtual_memory_bytes", "Virtual memory size in bytes.",
                     [] { return ReadStat().virtual_bytes; });
  metrics.AddGaugeFn("process_virtual_memory_max_bytes",
                     "Maximum amount of virtual memory available in bytes.",
                     [] { return 18446744073709551615.0; });
  metrics.AddGaugeFn("process_open_fds", "Number of open file descriptors.", OpenDescriptors);
  metrics.AddGaugeFn("process_max_fds", "Maximum number of open file descriptors.",
                     DescriptorLimit);
  metrics.AddGaugeFn("process_start_time_seconds",
                     "Start time of the process since unix epoch in seconds.",
                     [start = StartTime()] { return start; });
  metrics.AddCounterFn("process_network_receive_bytes_total",
                       "Number of bytes received by the process over the network.",
                       [] { return NetworkOctets("InOctets"); });
  metrics.AddCounterFn("process_network_transmit_bytes_total",
                       "Number of bytes sent by the process over the network.",
                       [] { return NetworkOctets("OutOctets"); });
  metrics.AddGaugeFn("os_fd_used", "The number of used file descriptors.", OpenDescriptors);
  metrics.AddGaugeFn("os_fd_limit", "The file descriptor limit.", DescriptorLimit);
}

void AddBuildMetrics(MetricRegistry& metrics, const Config& config) {
  const Resources resources = ProcessResources(config.memory_limit_bytes);
  metrics
      .AddGauge("mainstay_memory_limit_bytes",
                "Memory from which the budgets are derived. The source is cgroup, host or flag.",
                {{"source", std::string(MemorySourceName(resources.memory_source))}})
      .Set(static_cast<double>(resources.memory_bytes));
  metrics.AddGauge("mainstay_processors", "Processors that the CPU quota and the affinity allow.")
      .Set(static_cast<double>(resources.processors));
  metrics
      .AddGauge("etcd_server_version",
                "Which version is running. 1 for 'server_version' label with current version.",
                {{"server_version", member::kServerVersion}})
      .Set(1);
  metrics
      .AddGauge("mainstay_build_info",
                "Always 1. The labels give the Mainstay version, its commit, and the etcd version "
                "that the server reports.",
                {{"commit", release::kCommit},
                 {"etcd_version", member::kServerVersion},
                 {"version", release::kVersion}})
      .Set(1);
  metrics
      .AddGauge("etcd_server_go_version",
                "Which Go version server is running with. 1 for 'server_go_version' label with "
                "current version.",
                {{"server_go_version", "none"}})
      .Set(1);
  const auto gate = [&](std::string_view name, std::string_view stage) {
    metrics
        .AddGauge("etcd_server_feature_enabled",
                  "Whether or not a feature is enabled. 1 is enabled, 0 is not.",
                  {{"name", std::string(name)}, {"stage", std::string(stage)}})
        .Set(config.gate(std::string(name)) ? 1 : 0);
  };
  for (const FeatureGate& known : KnownFeatureGates()) {
    gate(known.name, known.stage);
  }
  gate("AllAlpha", "ALPHA");
  gate("AllBeta", "BETA");
  AddAlwaysZeroMetrics(metrics);
}

Histogram& AddBackendCommitMetric(MetricRegistry& metrics) {
  return metrics.AddHistogram("etcd_disk_backend_commit_duration_seconds",
                              "The latency distributions of commit called by backend.",
                              ExponentialBuckets(0.001, 2, 14));
}

}  // namespace mainstay::cmd::main
