#include "api/rpc/services.h"

#include <string>
#include <utility>

#include "api/rpc/auth_state.h"
#include "api/rpc/handler_util.h"
#include "base/common/check.h"
#include "base/common/utf8.h"

namespace mainstay::rpc {
namespace {

constexpr std::string_view kTypeNames[] = {"unary", "server_stream", "bidi_stream"};
constexpr size_t kFanoutsMax = 32;

// Increments `count` until the result is destroyed. Returns null if `count` has reached `max`.
std::shared_ptr<void> ReserveSlot(const std::shared_ptr<std::atomic<size_t>>& count, size_t max) {
  if (count->fetch_add(1) >= max) {
    count->fetch_sub(1);
    return nullptr;
  }
  return {count.get(), [count](void*) { count->fetch_sub(1); }};
}

}  // namespace

Services::Services(Params params)
    : p_(std::move(params)), methods_(AllMethods()), used_(methods_.size()) {
  for (Method& method : methods_) {
    method.path = "/" + std::string(method.service) + "/" + std::string(method.name);
    method.request_schema = &wire::Schema::Named(method.request_type);
  }
  for (const Method& method : methods_) {
    MS_CHECK((method.unary == nullptr) != (method.stream == nullptr));
    MS_CHECK(by_path_.emplace(ToAbsl(method.path), &method).second);
    for (std::string_view route : method.routes) {
      MS_CHECK(by_route_.emplace(ToAbsl(route), &method).second);
    }
    if (!method.metrics_on_use) {
      MakeMethodMetrics(method);
    }
  }
  MakeMetrics();
  p_.server.SetAdminPartHandler(
      [this](std::string_view name, std::string_view request, server::AdminPartDone done) {
        if (name == kAuthStatePart) {
          return done(ReportAuthState(p_.server));
        }
        const Method* const method = Find("/mainstay.Admin/" + std::string(name));
        if (method == nullptr || method->part == nullptr) {
          return done(absl::UnimplementedError("does not know the method"));
        }
        if (!method->served_without_store && !p_.server.store_ok()) {
          return done(absl::UnavailableError("has a faulty store"));
        }
        method->part(*this, request, std::move(done));
      });
}

Services::~Services() {
  p_.server.SetAdminPartHandler(nullptr);
}

void Services::MakeMethodMetrics(const Method& method) {
  const MetricLabels labels = {
      {"grpc_method", std::string(method.name)},
      {"grpc_service", std::string(method.service)},
      {"grpc_type", std::string(kTypeNames[static_cast<int>(method.type)])}};
  MetricRegistry& r = p_.metrics;
  MethodMetrics& m = method.metrics;
  m.started = &r.AddCounter("grpc_server_started_total",
                            "Total number of RPCs started on the server.", labels);
  m.received = &r.AddCounter("grpc_server_msg_received_total",
                             "Total number of RPC stream messages received on the server.", labels);
  m.sent = &r.AddCounter("grpc_server_msg_sent_total",
                         "Total number of gRPC stream messages sent by the server.", labels);
  for (int code = 0; code < kCodeCount; ++code) {
    MetricLabels with_code = labels;
    with_code.insert(with_code.begin(), {"grpc_code", std::string(CodeName(Code(code)))});
    m.handled[static_cast<size_t>(code)] = &r.AddCounter(
        "grpc_server_handled_total",
        "Total number of RPCs completed on the server, regardless of success or failure.",
        with_code);
  }
  if (p_.options.extensive_metrics) {
    m.seconds = &r.AddHistogram("grpc_server_handling_seconds",
                                "Histogram of response latency (seconds) of gRPC that had been "
                                "application-level handled by the server.",
                                {.005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 10}, labels);
  }
}

void Services::MakeMetrics() {
  MetricRegistry& r = p_.metrics;
  metrics_.sent_bytes = &r.AddCounter("etcd_network_client_grpc_sent_bytes_total",
                                      "The total number of bytes sent to grpc clients.");
  metrics_.received_bytes = &r.AddCounter("etcd_network_client_grpc_received_bytes_total",
                                          "The total number of bytes received from grpc clients.");
  const auto failures = [&r](std::string_view type, std::string_view api) {
    return &r.AddCounter("etcd_network_server_stream_failures_total",
                         "The total number of stream failures from the local server.",
                         {{"Type", std::string(type)}, {"API", std::string(api)}});
  };
  metrics_.watch_receive_failures = failures("receive", "watch");
  metrics_.watch_send_failures = failures("send", "watch");
  metrics_.keep_alive_receive_failures = failures("receive", "lease-keepalive");
  metrics_.keep_alive_send_failures = failures("send", "lease-keepalive");
  metrics_.slow_readers_ended =
      &r.AddCounter("mainstay_readers_ended_total",
                    "Calls that were ended because the client read a large response so slowly "
                    "that it kept old data from being freed.");
  r.AddGaugeFn("mainstay_abandoned_request_bytes",
               "Bytes of requests that still wait in a queue after their clients disconnected.",
               [bytes = abandoned_bytes_] { return static_cast<double>(bytes->load()); });
  ranges_ = &r.AddCounter("etcd_mvcc_range_total", "Total number of ranges seen by this member.");
  for (size_t ok = 0; ok < 2; ++ok) {
    range_seconds_[ok] = &r.AddHistogram(
        "etcd_server_range_duration_seconds", "The latency distributions of txn.Range",
        ExponentialBuckets(0.0001, 2, 20), {{"success", ok == 1 ? "true" : "false"}});
  }
  const std::vector<double> send = ExponentialBuckets(0.001, 2, 14);
  metrics_.watch_send_events = &r.AddHistogram(
      "etcd_debugging_server_watch_send_loop_watch_stream_duration_seconds",
      "The total duration in seconds of running through the send loop watch stream response all "
      "events.",
      send);
  metrics_.watch_send_per_event = &r.AddHistogram(
      "etcd_debugging_server_watch_send_loop_watch_stream_duration_per_event_seconds",
      "The average duration in seconds of running through the send loop watch stream response per "
      "event.",
      send);
  metrics_.snapshot_seconds = &r.AddHistogram("etcd_disk_backend_snapshot_duration_seconds",
                                              "The latency distribution of backend snapshots.",
                                              ExponentialBuckets(0.01, 2, 17));
  constexpr std::string_view kReads[] = {"Range", "ReadonlyTxn"};
  for (size_t type = 0; type < std::size(kReads); ++type) {
    for (size_t ok = 0; ok < 2; ++ok) {
      read_seconds_[type][ok] = &r.AddHistogram(
          "etcd_server_request_duration_seconds",
          "Response latency distribution in seconds for each type.",
          ExponentialBuckets(0.001, 2, 14),
          {{"type", std::string(kReads[type])}, {"success", ok == 1 ? "true" : "false"}});
    }
  }
}

const Method* Services::Find(std::string_view path) const {
  const auto it = by_path_.find(ToAbsl(path));
  return it == by_path_.end() ? nullptr : it->second;
}

const Method* Services::FindRoute(std::string_view path) const {
  const auto it = by_route_.find(ToAbsl(path));
  return it == by_route_.end() ? nullptr : it->second;
}

Error Services::CheckGate(Call& call, bool stream) {
  if (!p_.server.store_ok() && !call.method().served_without_store) {
    return Error::kStoreFault;
  }
  // A learner serves only Status, Snapshot and serializable ranges. The Range handler rejects
  // linearizable ranges itself.
  if (p_.server.is_learner() && !call.method().served_to_learner) {
    return Error::kNotSupportedForLearner;
  }
  const std::optional<std::string_view> version = call.Metadata("client-api-version");
  if (version.has_value() && !ValidUtf8(*version)) {
    return Error::kInvalidClientApiVersion;
  }
  call.loop().ClientRequests(version.value_or("unknown"), stream).Add();
  if (!p_.server.has_leader() && call.Metadata("hasleader") == std::string_view("true")) {
    return Error::kNoLeader;
  }
  return Error::kOk;
}

void Services::FinishAsNotReady(Call& call) {
  // Choose an error message that makes the client retry. etcd's Go client retries a write on
  // another endpoint only if the message is exactly "there is no connection available". Mainstay's
  // client library and gRPC proxy do the same. These clients all send the metadata
  // "client-api-version", so use that message if the metadata is present.
  const bool repeats = call.Metadata("client-api-version").has_value();
  call.Finish(
      {Code::kUnavailable, std::string(repeats ? ErrorText(Error::kNoConnection) : kStartingText)});
}

void Services::Begin(const CallPtr& call) {
  const Method& method = call->method();
  if (method.metrics_on_use) {
    std::call_once(used_[static_cast<size_t>(&method - methods_.data())],
                   [&] { MakeMethodMetrics(method); });
  }
  method.metrics.started->Add();
  for (const auto& recorder : recorders_) {
    if (std::unique_ptr<CallObserver> observer = recorder->Observe(*call)) {
      call->observers_.push_back(std::move(observer));
    }
  }
  // gRPC's own services, health and reflection, need no permission.
  const bool must_confirm =
      (starting() || !p_.server.store_ok()) && !method.service.starts_with("grpc.");
  if (RefusesWhileStarting(method)) {
    return FinishAsNotReady(*call);
  }
  const bool stream = method.type != MethodType::kUnary;
  if (const Error error = CheckGate(*call, stream); error != Error::kOk) {
    call->Finish(ToStatus(error));
    return;
  }
  if (!must_confirm && !MustCatchUp(*call)) {
    return Start(call);
  }
  call->SetInputPaused(true);
  const auto resume = [this, call] {
    Start(call);
    call->SetInputPaused(false);
  };
  must_confirm ? ConfirmAuthState(call, resume) : AfterBarrier(call, resume);
}

bool Services::MustCatchUp(const Call& call) {
  // Logins go through the Raft log, so a call with an unknown auth token normally waits for this
  // member to catch up. Skip that wait in two cases:
  //   - Authentication is disabled, so there are no logins.
  //   - This member is known to be up to date, for example because it is the only voter.
  if (!p_.server.authorizer().enabled() || p_.server.ReadBarrierInline()) {
    return false;
  }
  const std::optional<std::string_view> token = TokenOf(call);
  return token.has_value() && p_.server.logins().MayKnowLater(*token);
}

void Services::Start(const CallPtr& call) {
  const Method& method = call->method();
  if (method.stream == nullptr) {
    // A unary method needs no stream handler. Call::Incoming() runs it when the request arrives.
    return;
  }
  call->set_handler(method.stream(call));
  if (!call->ended() && call->Metadata("hasleader") == std::string_view("true")) {
    call->loop().WatchLeader(call);
  }
}

void Services::ObserveRead(ReadType type, bool success, MonoTime started) {
  const std::chrono::duration<double> took = p_.clock.Now() - started;
  read_seconds_[static_cast<size_t>(type)][success ? 1 : 0]->Observe(took.count());
  ranges_->Add();
  if (type == ReadType::kRange) {
    range_seconds_[success ? 1 : 0]->Observe(took.count());
  }
}

std::shared_ptr<void> Services::ReserveSnapshotSlot() {
  return ReserveSlot(snapshots_, p_.options.snapshots_max);
}

std::shared_ptr<void> Services::ReserveFanoutSlot() {
  return ReserveSlot(fanouts_, kFanoutsMax);
}

}  // namespace mainstay::rpc
