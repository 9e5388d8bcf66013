#include "api/rpc/request_log.h"

#include <algorithm>
#include <iterator>
#include <optional>
#include <string>

#include "fmt/format.h"

#include "base/common/go_text.h"
#include "base/common/json_writer.h"
#include "base/common/log.h"
#include "base/common/time_text.h"
#include "base/wire/describe.h"

namespace mainstay::api {
namespace {

constexpr size_t kCostliestShown = 3;
// The most expensive clients are logged only if all clients together use at least 1/kLoadDivisor of
// a CPU core.
constexpr int kLoadDivisor = 1000;

std::string RequestText(const Method& method, const CallTrace& trace) {
  return trace.request.empty() ? trace.description
                               : wire::Describe(*method.request_schema, trace.request.view());
}

// Adds the fields that Mainstay logs in addition to etcd's fields.
void AddTraceFields(const CallTrace& trace, uint64_t suppressed, LogLine& line) {
  line.Str("user", trace.subject.user.view())
      .Str("code", CodeName(trace.code))
      .Num("revision", trace.revision);
  for (size_t i = 0; i < trace.spent.size(); ++i) {
    if (trace.spent[i].count() > 0) {
      line.Duration(fmt::format("time-{}", kPhaseNames[i]), trace.spent[i]);
    }
  }
  if (suppressed > 0) {
    line.Unsigned("suppressed-lines", suppressed);
  }
}

void WriteCost(const ClientCost& entry, JsonWriter& out) {
  const CallSubject& who = entry.subject;
  out.BeginObject()
      .Add("address", who.address.view())
      .Add("several-connections", entry.several_connections)
      .Add("user", who.user.view())
      .Add("method", entry.method);
  if (who.has_keys) {
    out.Add("prefix", EscapedText(who.prefix.view())).Add("ranges", who.ranges);
  }
  out.Add("requests", entry.usage.requests)
      .Add("received-bytes", entry.usage.received_bytes)
      .Add("sent-bytes", entry.usage.sent_bytes)
      .Add("processor-time", GoDuration(ProcessorTime(entry.usage)))
      .End();
}

}  // namespace

RequestLog::RequestLog(RequestLogOptions options, Clock& clock, MetricRegistry& metrics)
    : options_(options),
      clock_(clock),
      began_(clock.Now()),
      slow_requests_(
          metrics.AddCounter("mainstay_slow_requests_total",
                             "Requests that took longer than --warning-unary-request-duration.")),
      slow_applies_(metrics.AddCounter(
          "etcd_server_slow_apply_total",
          "The total number of slow apply requests (likely overloaded from slow disk).")),
      request_lines_(metrics),
      read_lines_(metrics) {}

void RequestLog::OnCallEnded(const Method& method, const CallTrace& trace, uint32_t client_id) {
  const bool reads = trace.read_method.has_value();
  if (method.type != MethodType::kUnary && !reads) {
    // Do not log streams other than RangeStream. The client decides how long they stay open, so
    // their duration says nothing about the server.
    return;
  }
  const std::chrono::nanoseconds took = trace.counted_until - trace.began;
  const auto without_sending = trace.TimeWithoutSending();
  if (reads && without_sending > options_.slow_read) {
    LogSlowRead(method, trace, without_sending);
  }
  // Calls such as Lock wait for other clients, so they never count as slow. Warnings about them
  // would use up the log's rate limit and hide the requests that really are slow.
  const bool slow = took > options_.slow_request && !method.waits_for_others;
  if (slow || LogEnabled(LogLevel::kDebug)) {
    LogStats(method, trace, slow);
  }
  // An Admin call may wait for a member that is down, which says nothing about the clients' requests.
  if (took > remembered_above() && !method.waits_for_others && method.service != "mainstay.Admin") {
    MutexLock lock(mu_);
    if (recent_.size() == kSlowCallsMax) {
      recent_.pop_front();
    }
    recent_.push_back({method.name, client_id, trace.subject, trace.counted_until, took,
                       trace.spent, trace.code, trace.request_bytes, trace.response_bytes});
  }
}

std::vector<SlowCall> RequestLog::RecentSlowCalls() {
  MutexLock lock(mu_);
  return {recent_.begin(), recent_.end()};
}

void RequestLog::LogStats(const Method& method, const CallTrace& trace, bool slow) {
  if (slow) {
    slow_requests_.Add();
  }
  const std::chrono::nanoseconds took = trace.counted_until - trace.began;
  const bool debug = LogEnabled(LogLevel::kDebug);
  const std::optional<uint64_t> suppressed =
      debug ? 0 : request_lines_.Admit(trace.counted_until, took);
  if (!suppressed || !LogEnabled(LogLevel::kWarn)) {
    return;
  }
  LogLine line(debug ? LogLevel::kDebug : LogLevel::kWarn, __FILE__, __LINE__, "request stats");
  line.Str("start time", FormatWallTime(kRfc3339Micros, clock_.WallNow() - took))
      .Duration("time spent", took)
      .Str("remote", trace.subject.address.view())
      .Str("response type", method.path)
      .Num("request count", trace.request_count)
      .Unsigned("request size", trace.request_bytes)
      .Num("response count", trace.response_count)
      .Unsigned("response size", trace.response_bytes)
      .Str("request content", RequestText(method, trace));
  AddTraceFields(trace, *suppressed, line);
}

void RequestLog::LogSlowRead(const Method& method,
                             const CallTrace& trace,
                             std::chrono::nanoseconds took) {
  slow_applies_.Add();
  const std::optional<uint64_t> suppressed = read_lines_.Admit(trace.counted_until, took);
  if (!suppressed || !LogEnabled(LogLevel::kWarn)) {
    return;
  }
  const std::string count =
      method.name == "Txn" ? "" : fmt::format("range_response_count:{} ", trace.response_count);
  LogLine line(LogLevel::kWarn, __FILE__, __LINE__, "apply request took too long");
  line.Duration("took", took)
      .Duration("expected-duration", options_.slow_read)
      .Str("prefix", trace.read_method == ReadMethod::kTxn ? "read-only txn " : "read-only range ")
      .Str("request", RequestText(method, trace))
      .Str("response", fmt::format("{}size:{}", count, trace.response_bytes))
      .Str("method", method.name)
      .Unsigned("size", trace.request_bytes)
      .Str("remote", trace.subject.address.view());
  AddTraceFields(trace, *suppressed, line);
}

std::chrono::nanoseconds RequestLog::UntilIntervalEnds() const {
  return options_.cost_interval - (clock_.Now() - began_) % options_.cost_interval;
}

bool RequestLog::SubmitCosts(const std::vector<ClientCost>& entries) {
  MutexLock lock(mu_);
  const bool first = costs_.empty();
  costs_.insert(costs_.end(), entries.begin(), entries.end());
  return first;
}

void RequestLog::LogCosts() {
  std::vector<ClientCost> entries;
  {
    MutexLock lock(mu_);
    entries.swap(costs_);
  }
  entries = RankCosts(entries);
  std::chrono::nanoseconds total{0};
  for (const ClientCost& entry : entries) {
    total += entry.inherited + ProcessorTime(entry.usage);
  }
  if (total < options_.cost_interval / kLoadDivisor) {
    return;
  }
  JsonWriter clients = JsonArray();
  for (size_t i = 0; i < std::min(entries.size(), kCostliestShown); ++i) {
    WriteCost(entries[i], clients);
  }
  MS_LOG(kInfo, "clients that cost most")
      .Duration("interval", options_.cost_interval)
      .Duration("processor-time", total)
      .Raw("clients", clients.Finish());
}

}  // namespace mainstay::api
