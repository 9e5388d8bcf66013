// Implements the functions of flag_table.h that handle the flags of older etcd versions.
#include <algorithm>
#include <array>
#include <utility>

#include "cmd/config/flag_table.h"

namespace mainstay::cmd {

bool IsIgnoredFlag(std::string_view name) {
  static constexpr std::array<std::string_view, 15> kIgnored = {"cluster-active-size",
                                                                "cluster-remove-delay",
                                                                "cluster-sync-interval",
                                                                "config",
                                                                "force",
                                                                "max-result-buffer",
                                                                "max-retry-attempts",
                                                                "peer-heartbeat-interval",
                                                                "peer-election-timeout",
                                                                "retry-interval",
                                                                "snapshot",
                                                                "v",
                                                                "vv",
                                                                "test.coverprofile",
                                                                "test.outputdir"};
  return std::find(kIgnored.begin(), kIgnored.end(), name) != kIgnored.end();
}

Replacement ReplaceExperimental(std::string_view name, std::string_view value) {
  constexpr std::string_view kPrefix = "experimental-";
  if (!name.starts_with(kPrefix)) {
    return {};
  }
  const std::string_view rest = name.substr(kPrefix.size());
  static constexpr std::array<std::pair<std::string_view, std::string_view>, 6> kGates = {{
      {"initial-corrupt-check", "InitialCorruptCheck"},
      {"compact-hash-check-enabled", "CompactHashCheck"},
      {"enable-lease-checkpoint", "LeaseCheckpoint"},
      {"enable-lease-checkpoint-persist", "LeaseCheckpointPersist"},
      {"stop-grpc-service-on-defrag", "StopGRPCServiceOnDefrag"},
      {"txn-mode-write-with-shared-buffer", "TxnModeWriteWithSharedBuffer"},
  }};
  for (const auto& [flag, gate] : kGates) {
    if (rest == flag) {
      return {"feature-gates", std::string(gate) + "=" + std::string(value)};
    }
  }
  static constexpr std::array<std::string_view, 18> kSame = {"corrupt-check-time",
                                                             "compact-hash-check-time",
                                                             "compaction-batch-limit",
                                                             "compaction-sleep-interval",
                                                             "watch-progress-notify-interval",
                                                             "warning-apply-duration",
                                                             "warning-unary-request-duration",
                                                             "bootstrap-defrag-threshold-megabytes",
                                                             "memory-mlock",
                                                             "max-learners",
                                                             "snapshot-catchup-entries",
                                                             "downgrade-check-time",
                                                             "peer-skip-client-san-verification",
                                                             "enable-distributed-tracing",
                                                             "distributed-tracing-address",
                                                             "distributed-tracing-service-name",
                                                             "distributed-tracing-instance-id",
                                                             "distributed-tracing-sampling-rate"};
  if (std::find(kSame.begin(), kSame.end(), rest) != kSame.end()) {
    return {std::string(rest), std::string(value)};
  }
  return {};
}

}  // namespace mainstay::cmd
