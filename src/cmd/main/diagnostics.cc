#include "cmd/main/diagnostics.h"

#include <fnmatch.h>

#include <algorithm>
#include <span>

#include "absl/strings/str_replace.h"

#include "base/common/go_text.h"
#include "base/common/json_writer.h"
#include "base/common/secrets.h"
#include "base/common/text.h"
#include "base/common/utf8.h"
#include "base/release/release.h"
#include "cmd/config/flag_table.h"
#include "cmd/main/host_facts.h"
#include "cmd/main/log_output.h"
#include "member/server/admin_parts.h"

namespace mainstay::main {
namespace {

// The following lists hold fnmatch() patterns for the names of flags.
//
// These flags identify one member or its host, or matter only at startup. Members may differ in them.
constexpr const char* kPerMemberFlags[] = {"name",
                                           "*-dir",
                                           "*-urls",
                                           "config-file",
                                           "initial-cluster*",
                                           "discovery-*",
                                           "force-*",
                                           "log-outputs",
                                           "*-rotation*",
                                           "host-whitelist",
                                           "join*",
                                           "replace*",
                                           "member-address",
                                           "distributed-tracing-address",
                                           "distributed-tracing-instance-id",
                                           "backup-credentials-file"};
// These flags hold a path or a URL. Either all members or none should set them.
constexpr const char* kLocationFlags[] = {"*-file", "backup-to"};
// FlagValue::get() hides passwords, but shows these flags.
constexpr const char* kTokenFlags[] = {"initial-cluster-token", "discovery-token"};

bool MatchesAny(const std::string& name, std::span<const char* const> patterns) {
  return std::ranges::any_of(
      patterns, [&name](const char* pattern) { return ::fnmatch(pattern, name.c_str(), 0) == 0; });
}

// Returns the value of Setting.comparable.
std::string ComparableValue(const std::string& name, const std::string& value) {
  if (MatchesAny(name, kPerMemberFlags)) {
    return "";
  }
  if (value.empty()) {
    return "(not set)";
  }
  if (name == "auth-token") {
    std::vector<std::string> options = Split(value, ',');
    std::erase_if(options, [](const std::string& o) { return o.find("-key=") != o.npos; });
    return Join(options, ",");
  }
  return MatchesAny(name, kLocationFlags) ? "(set)" : value;
}

// Returns the value of the only gauge called `name`, or 0 if there is none.
int64_t WholeGauge(const MetricRegistry& metrics, std::string_view name) {
  const std::vector<double> values = metrics.GaugeValues(name);
  return values.empty() ? 0 : static_cast<int64_t>(values[0]);
}

int64_t WholeSeconds(std::chrono::nanoseconds span) {
  return span / std::chrono::seconds(1);
}

SyncLatency RecentSyncLatency(const MetricRegistry& metrics, const server::Options& options) {
  SyncLatency syncs;
  syncs.set_disabled(options.unsafe_no_fsync);
  syncs.set_count(WholeGauge(metrics, "mainstay_wal_recent_syncs"));
  syncs.set_window_seconds(WholeGauge(metrics, "mainstay_wal_recent_sync_window_seconds"));
  // The gauges are sorted by their label: 0.5, 0.99 and 1.
  const std::vector<double> quantiles = metrics.GaugeValues("mainstay_wal_recent_sync_seconds");
  MS_CHECK(quantiles.size() == 3);
  syncs.set_median_seconds(quantiles[0]);
  syncs.set_p99_seconds(quantiles[1]);
  syncs.set_slowest_seconds(quantiles[2]);
  return syncs;
}

CompactionFacts Compactions(const server::Server& server,
                            MetricRegistry& metrics,
                            WallTime now,
                            int64_t uptime_seconds) {
  CompactionFacts facts;
  facts.set_automatic(server.options().auto_compaction_mode != server::AutoCompactionMode::kOff);
  facts.set_revision(WholeGauge(metrics, "etcd_debugging_mvcc_current_revision"));
  facts.set_compact_revision(WholeGauge(metrics, "etcd_debugging_mvcc_compact_revision"));
  const int64_t last = WholeGauge(metrics, "etcd_debugging_mvcc_db_compaction_last");
  facts.set_idle_seconds(std::clamp<int64_t>(WholeSeconds(now) - last, 0, uptime_seconds));
  // The member has registered both metrics, so these calls only look them up.
  facts.set_count(static_cast<int64_t>(
      metrics.AddHistogram("etcd_debugging_mvcc_db_compaction_total_duration_milliseconds", "", {})
          .count()));
  facts.set_emergencies(
      static_cast<int64_t>(metrics.AddCounter("mainstay_emergency_compactions_total", "").value()));
  return facts;
}

}  // namespace

std::vector<Setting> EffectiveSettings(const Config& config) {
  Config effective = config;
  effective.member.quota_backend_bytes = config.member.quota_bytes();
  std::vector<Setting> settings;
  for (const FlagRow& row : FlagTable()) {
    if (!row.no_effect.empty()) {
      continue;
    }
    Setting& setting = settings.emplace_back();
    setting.set_name(std::string(row.name));
    const std::string value = HideUrlCredentials(row.value.get(effective));
    setting.set_value(!value.empty() && MatchesAny(setting.name(), kTokenFlags) ? kHiddenSecret
                      : ValidUtf8(value)                                        ? value
                                                                                : GoQuote(value));
    setting.set_comparable(ComparableValue(setting.name(), setting.value()));
  }
  return settings;
}

std::string HideSecretsInLog(const Config& config, std::string log) {
  for (const char* flag : kTokenFlags) {
    const std::string token = FindFlag(flag)->value.get(config);
    const std::string quoted = JsonWriter().Value(token).Finish();
    const std::string hidden = kHiddenSecret;
    // A token appears as the value of a field, or as a part of a key in the discovery cluster.
    if (!token.empty()) {
      absl::StrReplaceAll({{":" + quoted, ":\"" + hidden + "\""},
                           {"/" + quoted.substr(1, quoted.size() - 2) + "/", "/" + hidden + "/"}},
                          &log);
    }
  }
  // The field has the form NAME=value, and is the last one of its line.
  constexpr std::string_view kVariableField = R"("environment-variable":")";
  std::vector<std::string> lines = Split(log, '\n');
  for (std::string& line : lines) {
    if (const size_t equals = line.find('=', line.find(kVariableField)); equals != line.npos) {
      line = line.substr(0, equals + 1) + kHiddenSecret + "\"}";
    }
  }
  return HideUrlCredentials(Join(lines, "\n"));
}

rpc::Diagnoser NewDiagnoser(const Config& config,
                            const server::Server& server,
                            const transport::ProbeTable& probes,
                            MetricRegistry& metrics,
                            const Clock& clock) {
  return [&, started = clock.Now()](const DiagnosticsRequest& request, MemberDiagnostics& out) {
    const server::Options& options = server.options();
    out.set_id(server.Header().member_id.value());
    out.set_version(release::kVersion);
    out.set_commit(release::kCommit);
    out.set_uptime_seconds(WholeSeconds(clock.Now() - started));
    out.set_heartbeat_seconds(Seconds(options.heartbeat));
    out.set_election_timeout_seconds(Seconds(options.election_timeout));
    if (!config.backups.url.empty()) {
      out.set_backup_interval_seconds(std::max<int64_t>(WholeSeconds(config.backups.every), 1));
    }
    *out.mutable_syncs() = RecentSyncLatency(metrics, options);
    for (const auto& [id, probe] : probes.results()) {
      PeerMeasurement& peer = *out.add_peers();
      peer.set_member(server::DisplayName(*server.Members(), id));
      peer.set_round_trip_seconds(Seconds(probe.round_trip));
      peer.set_clock_ahead_seconds(Seconds(probe.clock_ahead));
      peer.set_clock_error_seconds(Seconds(probe.clock_error));
    }
    *out.mutable_compaction() = Compactions(server, metrics, clock.WallNow(), out.uptime_seconds());
    *out.mutable_host() = DescribeHost(options.data_dir, options.wal_dir);
    for (Setting& setting : EffectiveSettings(config)) {
      *out.add_settings() = std::move(setting);
    }
    if (request.metrics_and_log()) {
      out.set_metrics(metrics.RenderText());
      out.set_log(HideSecretsInLog(config, RecentLogLines()));
    }
  };
}

}  // namespace mainstay::main
