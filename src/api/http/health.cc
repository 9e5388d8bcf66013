#include "api/http/health.h"

#include <algorithm>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "absl/functional/any_invocable.h"

#include "api/http/query.h"
#include "api/rpc/errors.h"
#include "base/common/http_status.h"
#include "base/common/json_writer.h"

namespace mainstay::http {
namespace {

using Done = absl::AnyInvocable<void(std::string_view error)>;

std::string HealthAlarmName(member::AlarmType type) {
  if (type == member::AlarmType::kNoSpace) {
    return "NOSPACE";
  }
  return type == member::AlarmType::kCorrupt ? "CORRUPT" : "UNKNOWN";
}

// Returns the reason why a linearizable read would fail, judging only by `health` and without
// attempting a read. Returns an empty string if `health` shows no problem.
std::string WhyNotLinearizable(const member::HealthInfo& health) {
  if (health.store_faulty) {
    return std::string(ErrorText(Error::kStoreFault));
  }
  if (health.disk_full) {
    return "the disk is full";
  }
  if (health.serving) {
    return "";
  }
  if (health.has_leader && !health.stall.empty()) {
    return std::string(health.StallError());
  }
  return std::string(ErrorText(Error::kNoLeader));
}

// Checks that this member can serve a linearizable read, using Raft's ReadIndex. Calls `done` with
// an empty string on success, and with the error message on failure.
void CheckLinearizableRead(api::Loop& loop, Done done) {
  member::Server& server = loop.services().server();
  if (loop.services().starting() || !server.ready()) {
    return done(api::kStartingText);
  }
  if (const std::string why = WhyNotLinearizable(server.GetHealth());
      !why.empty() || server.ReadBarrierInline()) {
    return done(why);
  }
  // The barrier has no deadline once it waits for the applier.
  const auto finish = [pending = std::make_shared<Done>(std::move(done))](Error error) {
    if (Done first = std::exchange(*pending, nullptr)) {
      first(error == Error::kOk ? std::string_view() : ErrorText(error));
    }
  };
  const uint64_t timer =
      loop.host().After(server.options().request_timeout(), [finish] { finish(Error::kTimeout); });
  server.ReadBarrier(loop.Await([&loop, timer, finish](member::Reply&& reply) {
    loop.host().Cancel(timer);
    finish(reply.error);
  }));
}

std::string SerializableRead(const member::HealthInfo& health) {
  return health.fatal  ? std::string(ErrorText(Error::kStopped))
         : health.hung ? health.StallError()
                       : "";
}

// ---- The /health endpoint.
void RespondHealth(HealthMetrics& metrics, Exchange& exchange, std::string_view reason) {
  const bool ok = reason.empty();
  (ok ? metrics.success : metrics.failures).Add();
  const std::string body =
      JsonObject().Add("health", ok ? "true" : "false").Add("reason", reason).Finish();
  if (!ok) {
    return exchange.Text(kHttpUnavailable, body);
  }
  exchange.Respond(kHttpOk, {{"content-type", "text/plain; charset=utf-8"}}, body);
}

void ServeHealthEndpoint(api::Loop& loop, HealthMetrics& metrics, const ExchangePtr& exchange) {
  const Query query(exchange->head().query);
  const std::vector<std::string> excluded = query.All("exclude");
  const member::HealthInfo health = loop.services().server().GetHealth();
  for (const member::AlarmMember& alarm : health.alarms) {
    const std::string name = HealthAlarmName(alarm.type);
    if (std::find(excluded.begin(), excluded.end(), name) == excluded.end()) {
      return RespondHealth(metrics, *exchange, "ALARM " + name);
    }
  }
  if (query.First("serializable") == "true") {
    const std::string error = SerializableRead(health);
    return RespondHealth(metrics, *exchange, error.empty() ? "" : "RANGE ERROR:" + error);
  }
  if (!health.has_leader) {
    return RespondHealth(metrics, *exchange, "RAFT NO LEADER");
  }
  CheckLinearizableRead(loop, [&metrics, exchange](std::string_view error) {
    RespondHealth(metrics, *exchange, error.empty() ? "" : "RANGE ERROR:" + std::string(error));
  });
}

// ---- The /livez and /readyz endpoints.
constexpr std::string_view kLinearizable = "linearizable_read";

struct Check {
  std::string_view name;
  std::string error;  // Empty if the check passed.
};

std::string SyncCheck(std::string_view name, const member::HealthInfo& health) {
  if (name == "data_corruption") {
    for (const member::AlarmMember& alarm : health.alarms) {
      if (alarm.type == member::AlarmType::kCorrupt) {
        return "alarm activated: CORRUPT";
      }
    }
  } else if (name == kLinearizable) {
    return WhyNotLinearizable(health);
  } else if (name == "serializable_read") {
    return SerializableRead(health);
  } else if (name == "non_learner" && health.is_learner) {
    return "not supported for learner";
  }
  return {};
}

void RespondChecks(HealthMetrics& metrics,
                   Exchange& exchange,
                   std::string_view type,
                   const std::vector<Check>& checks) {
  std::string lines;
  bool ok = true;
  for (const Check& check : checks) {
    const bool passed = check.error.empty();
    metrics.Count(type, check.name, passed);
    ok = ok && passed;
    lines += passed ? "[+]" : "[-]";
    lines += check.name;
    lines += passed ? " ok\n" : " failed: " + check.error + "\n";
  }
  if (!ok) {
    return exchange.Text(kHttpUnavailable, lines);
  }
  const bool verbose = exchange.alive() && Query(exchange.head().query).Has("verbose");
  exchange.Text(kHttpOk, verbose ? lines + "ok" : "ok");
}

void RunChecks(api::Loop& loop,
               HealthMetrics& metrics,
               const ExchangePtr& exchange,
               std::string_view type,
               const std::vector<std::string_view>& names) {
  const std::vector<std::string> excluded = Query(exchange->head().query).All("exclude");
  const member::HealthInfo health = loop.services().server().GetHealth();
  std::vector<Check> checks;
  bool linearizable = false;
  for (std::string_view name : names) {
    if (std::find(excluded.begin(), excluded.end(), name) != excluded.end()) {
      continue;
    }
    checks.push_back({name, SyncCheck(name, health)});
    linearizable = linearizable || (name == kLinearizable && checks.back().error.empty());
  }
  if (!linearizable) {
    return RespondChecks(metrics, *exchange, type, checks);
  }
  CheckLinearizableRead(
      loop, [&metrics, exchange, type, checks = std::move(checks)](std::string_view error) mutable {
        for (Check& check : checks) {
          if (check.name == kLinearizable) {
            check.error = error;
          }
        }
        RespondChecks(metrics, *exchange, type, checks);
      });
}

// Returns the checks that `path` selects: all of them for `root` itself (such as "/readyz"), or one
// for "<root>/<check>". Returns an empty list for any other path.
std::vector<std::string_view> ChecksOf(std::string_view path,
                                       std::string_view root,
                                       const std::vector<std::string_view>& all) {
  if (path == root) {
    return all;
  }
  for (std::string_view name : all) {
    if (path.size() == root.size() + 1 + name.size() && path.substr(root.size() + 1) == name) {
      return {name};
    }
  }
  return {};
}

}  // namespace

HealthMetrics::HealthMetrics(MetricRegistry& r)
    : registry(r),
      success(r.AddCounter("etcd_server_health_success",
                           "The total number of successful health checks")),
      failures(r.AddCounter("etcd_server_health_failures",
                            "The total number of failed health checks")) {}

void HealthMetrics::Count(std::string_view type, std::string_view name, bool ok) {
  registry
      .AddGauge("etcd_server_healthcheck", "The result of each kind of healthcheck.",
                {{"type", std::string(type)}, {"name", std::string(name)}})
      .Set(ok ? 1 : 0);
  registry
      .AddCounter("etcd_server_healthchecks_total", "The total number of each kind of healthcheck.",
                  {{"type", std::string(type)},
                   {"name", std::string(name)},
                   {"status", ok ? "success" : "error"}})
      .Add();
}

bool ServeHealth(api::Loop& loop, HealthMetrics& metrics, const ExchangePtr& exchange) {
  static const std::vector<std::string_view> kLive = {"serializable_read"};
  static const std::vector<std::string_view> kReady = {"data_corruption", "serializable_read",
                                                       kLinearizable, "non_learner"};
  const std::string path = exchange->head().path;
  if (path == "/health") {
    if (exchange->RequireGet()) {
      ServeHealthEndpoint(loop, metrics, exchange);
    }
    return true;
  }
  for (const auto& [root, type, all] :
       {std::tuple("/livez", "livez", &kLive), std::tuple("/readyz", "readyz", &kReady)}) {
    const std::vector<std::string_view> names = ChecksOf(path, root, *all);
    if (!path.starts_with(root) || names.empty()) {
      continue;
    }
    if (exchange->RequireGet()) {
      RunChecks(loop, metrics, exchange, type, names);
    }
    return true;
  }
  return false;
}

}  // namespace mainstay::http
