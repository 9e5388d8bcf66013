#include "cmd/main/process_log.h"

#include <string>

#include "base/common/log.h"
#include "base/env/file_system.h"
#include "base/release/release.h"
#include "cmd/config/flag_table.h"
#include "cmd/main/component_options.h"
#include "member/datadir/data_dir.h"
#include "member/state/version.h"

namespace mainstay::cmd::main {

void LogStart(const Config& config) {
  if (!LogEnabled(LogLevel::kInfo)) {
    return;
  }
  LogLine line(LogLevel::kInfo, __FILE__, __LINE__, "starting an etcd server");
  line.Str("etcd-version", member::kServerVersion)
      .Str("mainstay-version", release::kVersion)
      .Str("git-sha", release::kCommit);
  line.Unsigned("max-cpu-available", ProcessResources().processors)
      .Bool("member-initialized", member::HasMember(PosixFileSystem(), ServerOptions(config)));
  AddSettings(config, line);
}

void LogResources(const Config& config) {
  const Resources resources = ProcessResources(config.memory_limit_bytes);
  const Budgets budgets = BudgetsOf(config);
  LogBudgets(resources, budgets);
  const size_t for_clients =
      std::max(budgets.client_bytes, net::MemoryForRequests(config.member.max_request_bytes));
  if (resources.memory_bytes < kBudgetedMemoryBytesMin ||
      for_clients > resources.memory_bytes / 2) {
    MS_LOG(kWarn,
           "a flood of requests could exhaust the memory; provide more, or lower "
           "--max-request-bytes and --max-client-memory-bytes")
        .Unsigned("memory-bytes", resources.memory_bytes)
        .Unsigned("client-memory-bytes", for_clients);
  }
}

int LogFatalError(std::string_view message, const Status& status) {
  MS_LOG(kFatal, message).Error(Message(status));
  FlushLog();
  return 1;
}

int LogRemoval(const Status& status, bool served) {
  MS_LOG(kWarn, "server error").Error(Message(status));
  LogLine(served ? LogLevel::kWarn : LogLevel::kFatal, __FILE__, __LINE__,
          "data-dir used by this member must be removed")
      .Error(Message(status))
      .Str("advice", "to rejoin, move the data directory aside and start with --join");
  FlushLog();
  return served ? 0 : 1;
}

int LogStartFailure(const Config& config, const StartStep& step, const Status& status) {
  if (member::WasRemoved(status)) {
    return LogRemoval(status, false);
  }
  if (CauseOf(status) == Cause::kDiscoveryFull) {
    MS_LOG(kWarn, "failed to bootstrap; discovery token was already used")
        .Str("discovery-token", config.discovery_token)
        .Error(Message(status));
  }
  const StartStep explained = ExplainFailure(step, status);
  const std::string advice = AdviceOf(status);
  MS_LOG(kFatal, explained.message)
      .Error(Message(status))
      .Str("advice", advice.empty() ? explained.advice : advice);
  FlushLog();
  return 1;
}

}  // namespace mainstay::cmd::main
