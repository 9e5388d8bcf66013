#include "api/observe/audit_log.h"

#include <algorithm>
#include <optional>
#include <utility>

#include "api/rpc/handler_util.h"
#include "base/common/coding.h"
#include "base/common/json_writer.h"
#include "base/common/time_text.h"
#include "base/wire/describe.h"

namespace mainstay::api {
namespace {

constexpr size_t kRefusedRequestBytesMax = 4 << 10;

// Returns an open object with the fields with which every line begins.
JsonWriter BeginAuditLine(WallTime time, std::string_view member_name) {
  JsonWriter line = JsonObject();
  line.Add("time", FormatWallTime(kRfc3339Micros, time));
  line.Add("member", wire::PrintableText(member_name));
  return line;
}

// Returns true for the methods that a Kubernetes API server calls all the time.
bool IsRoutineMethod(const Method& method) {
  return method.service == "etcdserverpb.KV" || method.service == "etcdserverpb.Watch" ||
         method.service == "etcdserverpb.Lease" ||
         method.path == "/etcdserverpb.Maintenance/Status";
}

// Returns true if a call with this code was ended by its client or by the client's deadline.
bool EndedByClient(Code code) {
  return code == Code::kCancelled || code == Code::kDeadlineExceeded;
}

// The part of an audit record that says what became of the request.
struct AuditOutcome {
  std::optional<Code> code{};  // Empty while the call is in progress.
  std::string_view error{};
  int64_t revision = 0;
  std::optional<bool> txn_succeeded{};
  std::optional<int64_t> key_count{};
  int64_t granted_lease = 0;
  bool late = false;

  bool refused() const { return code.has_value() && code != Code::kOk && !EndedByClient(*code); }
  void AddTo(JsonWriter& line) const {
    line.Add("result", code.has_value() ? CodeName(*code) : "Started")
        .AddIfSet("error", wire::PrintableText(error))
        .AddIfSet("revision", revision);
    if (txn_succeeded.has_value()) {
      line.Add("succeeded", *txn_succeeded);
    }
    if (key_count.has_value()) {
      line.Add("count", *key_count);
    }
    if (granted_lease != 0) {
      line.Add("lease", HexId(static_cast<uint64_t>(granted_lease)));
    }
    line.AddIfSet("late", late);
  }
};

class AuditObserver : public CallObserver {
 public:
  AuditObserver(const AuditLogOptions& options, BackgroundRecordQueue& queue, Call& call)
      : options_(options), queue_(queue), call_(call) {}

  // The client decides how long this call lasts, so record the request now and again at its end.
  void OnReleasingRequest() override {
    const AuditOutcome outcome = OutcomeOfCall(std::nullopt);
    DescribeRequest(outcome);
    Record(outcome);
  }

  void OnWatchCreate(std::string_view request, Error refusal) override {
    const AuditOutcome outcome{.code = ErrorCode(refusal), .error = ErrorText(refusal)};
    if (!IsLeftOut(outcome)) {
      Write(Description(request, outcome), outcome);
    }
  }

  void OnEnd(const GrpcStatus& status) override {
    AuditOutcome outcome = OutcomeOfCall(status.code);
    outcome.error = FixedErrorText(status);
    if (call_.method().type != MethodType::kBidiStream || outcome.refused()) {
      Record(outcome);
    }
  }

  // The client has gone, but its write was applied nevertheless. Record the result of the write.
  void OnLateReply(const member::Reply& reply) override {
    if (reply.times.apply_began == MonoTime{0} || !described_) {
      return;
    }
    AuditOutcome outcome{.code = ErrorCode(reply.error),
                         .error = ErrorText(reply.error),
                         .revision = reply.revision,
                         .late = true};
    if (const auto* txn = std::get_if<mvcc::TxnResult>(&reply.body)) {
      outcome.txn_succeeded = txn->succeeded;
    } else if (const auto* deleted = std::get_if<mvcc::DeleteResult>(&reply.body)) {
      outcome.key_count = deleted->deleted;
    } else if (const auto* granted = std::get_if<member::LeaseGrantResult>(&reply.body)) {
      outcome.granted_lease = granted->id.value();
    }
    Record(outcome);
  }

 private:
  AuditOutcome OutcomeOfCall(std::optional<Code> code) const {
    const CallTrace& trace = call_.trace();
    const std::string_view name = call_.method().name;
    const bool counts_keys = code == Code::kOk && (name == "Range" || name == "DeleteRange");
    return {.code = code,
            .revision = trace.revision,
            .txn_succeeded = trace.txn_succeeded,
            .key_count = counts_keys ? std::optional(trace.response_count) : std::nullopt,
            .granted_lease = trace.granted_lease};
  }

  // Returns the name of the call's user. A call that is refused early has not looked at its token.
  std::string_view User() {
    if (!call_.trace().identified && ServerOf(call_).authorizer().enabled() &&
        call_.method().name != "Authenticate") {
      // An invalid token leaves the user as it is, and the call has its own result.
      (void)IdentifyCaller(call_);
    }
    return call_.trace().subject.user.view();
  }

  bool IsLeftOut(const AuditOutcome& outcome) {
    return std::ranges::count(options_.excluded_users, User()) > 0 && !outcome.refused() &&
           IsRoutineMethod(call_.method());
  }

  // Returns the JSON for `request`. A large request that had no right to run is only summarized.
  // Otherwise a client without any permission could push older records out of the log very quickly.
  std::string Description(std::string_view request, const AuditOutcome& outcome) {
    const wire::Schema& schema = *call_.method().request_schema;
    std::string json = wire::DescribeAsJson(schema, request);
    if (json.size() > kRefusedRequestBytesMax &&
        (outcome.code == Code::kUnauthenticated || outcome.code == Code::kPermissionDenied ||
         outcome.code == Code::kInvalidArgument ||
         (ServerOf(call_).authorizer().enabled() && User().empty()))) {
      return JsonObject()
          .Add("truncated", true)
          .Add("summary", wire::Describe(schema, request))
          .Finish();
    }
    return json;
  }

  void DescribeRequest(const AuditOutcome& outcome) {
    if (const Buffer& request = call_.trace().request;
        !std::exchange(described_, true) && !request.empty()) {
      request_ = Description(request.view(), outcome);
    }
  }

  void Record(const AuditOutcome& outcome) {
    if (!IsLeftOut(outcome)) {
      DescribeRequest(outcome);
      Write(request_, outcome);
    }
  }

  void Write(std::string_view request, const AuditOutcome& outcome) {
    JsonWriter line =
        BeginAuditLine(call_.loop().services().clock().WallNow(), options_.member_name);
    line.Add("user", wire::PrintableText(User()))
        .Add("client", wire::PrintableText(call_.trace().subject.address.view()))
        .Add("method", call_.method().path)
        .Add("request", RawJson{request});
    outcome.AddTo(line);
    queue_.Add(line.Finish() + "\n");
  }

  const AuditLogOptions& options_;
  BackgroundRecordQueue& queue_;
  Call& call_;
  std::string request_ = "{}";  // The description of the request, once `described_` is true.
  bool described_ = false;
};

class AuditLog : public CallRecorder {
 public:
  AuditLog(AuditLogOptions options, AppendLinesFn append, MetricRegistry& metrics)
      : options_(std::move(options)),
        queue_("audit", AuditQueueParams(options_, std::move(append), SystemClock(), metrics)) {}

  std::unique_ptr<CallObserver> Observe(Call& call) override {
    if (call.method().service.starts_with("grpc.")) {
      return nullptr;  // Health checks and reflection reveal and change no data.
    }
    return std::make_unique<AuditObserver>(options_, queue_, call);
  }

 private:
  const AuditLogOptions options_;
  BackgroundRecordQueue queue_;
};

}  // namespace

RecordQueue::Params AuditQueueParams(const AuditLogOptions& options,
                                     AppendLinesFn append,
                                     const Clock& clock,
                                     MetricRegistry& metrics) {
  auto write = [append = std::move(append), member_name = options.member_name](
                   const RecordBatch& batch) mutable -> StatusOr<uint64_t> {
    std::string lines = batch.bytes;
    if (batch.dropped > 0) {
      JsonWriter line = BeginAuditLine(batch.dropped_at, member_name);
      lines += line.Add("dropped_records", batch.dropped).Finish() + "\n";
    }
    lines.pop_back();
    if (const Status appended = append(lines); !appended.ok()) {
      return Annotate(absl::StatusCode::kUnavailable, appended);
    }
    return uint64_t{0};
  };
  return {.bytes_max = options.queue_bytes_max,
          .batch_bytes = 64 << 10,
          .delay = std::chrono::milliseconds(100),
          .retry_delay = std::chrono::seconds(1),
          .write = std::move(write),
          .failure_message = "failed to write the audit log; check the disk of --audit-log-file",
          .clock = clock,
          .written = metrics.AddCounter("mainstay_audit_records_written_total",
                                        "Records that were written to the audit log."),
          .dropped = metrics.AddCounter(
              "mainstay_audit_records_dropped_total",
              "Records that are missing from the audit log because its disk was too slow or "
              "failed.")};
}

std::unique_ptr<CallRecorder> NewAuditLog(AuditLogOptions options,
                                          AppendLinesFn append,
                                          MetricRegistry& metrics) {
  return std::make_unique<AuditLog>(std::move(options), std::move(append), metrics);
}

}  // namespace mainstay::api
