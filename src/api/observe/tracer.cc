#include "api/observe/tracer.h"

#include <algorithm>
#include <atomic>
#include <iterator>
#include <optional>
#include <utility>

#include "absl/status/status.h"

#include "api/observe/otlp.h"
#include "api/observe/record_queue.h"
#include "api/rpc/handler_util.h"
#include "base/common/coding.h"
#include "base/common/utf8.h"
#include "net/client/grpc_call.h"
#include "proto/etcdserverpb/rpc.pb.h"

namespace mainstay::api {
namespace {

constexpr std::chrono::seconds kExportTimeout(10);
// A longer `tracestate` header is not copied into spans. W3C Trace Context recommends this limit.
constexpr size_t kTraceStateBytesMax = 512;

// The child span in which etcd describes a request. `name` is empty if etcd has none.
struct OperationSpan {
  std::string_view name{};
  otlp::Attributes attributes{};
};

template <class Request>
Request ParseForSpan(std::string_view bytes) {
  Request request;
  // The parser cannot fail, because Call::Incoming() has validated the request.
  (void)request.ParseFromArray(bytes.data(), static_cast<int>(bytes.size()));
  return request;
}

OperationSpan RangeSpan(std::string_view bytes, bool streams) {
  const auto range = ParseForSpan<etcdserverpb::RangeRequest>(bytes);
  OperationSpan span{streams ? "range_streaming" : "range"};
  span.attributes.Text("range_begin", range.key())
      .Text("range_end", range.range_end())
      .Int("rev", range.revision())
      .Int("limit", range.limit())
      .Bool("count_only", range.count_only());
  if (!streams) {
    span.attributes.Bool("keys_only", range.keys_only());
  }
  return span;
}

OperationSpan TxnSpan(std::string_view bytes) {
  mvcc::TxnRequest txn;
  if (!mvcc::DecodeTxn(bytes, &txn)) {
    return {};
  }
  std::string_view key, type;
  std::optional<int64_t> lease;
  for (const mvcc::Op& op : txn.success) {
    std::string_view op_key, op_type = op.request.index() == 0 ? "" : "txn";
    if (const auto* put = std::get_if<mvcc::PutRequest>(&op.request)) {
      op_key = put->key;
      op_type = "put";
      lease = lease.value_or(put->lease.value());
    } else if (const auto* range = std::get_if<mvcc::RangeRequest>(&op.request)) {
      op_key = range->key;
      op_type = "range";
    } else if (const auto* del = std::get_if<mvcc::DeleteRangeRequest>(&op.request)) {
      op_key = del->key;
      op_type = "delete_range";
    }
    key = key.empty() ? op_key : key;
    type = type.empty() ? op_type : type;
  }
  OperationSpan span{"txn"};
  span.attributes.Text("compare_first_key", txn.compare.empty() ? "" : txn.compare.front().key)
      .Text("success_first_key", key)
      .Text("success_first_type", type)
      .Int("success_first_lease", lease.value_or(-1))
      .Int("compare_len", std::ssize(txn.compare))
      .Int("success_len", std::ssize(txn.success))
      .Int("failure_len", std::ssize(txn.failure))
      .Bool("read_only", mvcc::IsReadOnly(txn));
  return span;
}

OperationSpan WatchSpan(std::string_view bytes) {
  const auto request = ParseForSpan<etcdserverpb::WatchRequest>(bytes);
  const etcdserverpb::WatchCreateRequest& create = request.create_request();
  OperationSpan span{"watch"};
  span.attributes.Text("key", create.key())
      .Text("range_end", create.range_end())
      .Int("start_rev", create.start_revision())
      .Bool("progress_notify", create.progress_notify())
      .Bool("prev_kv", create.prev_kv())
      .Bool("fragment", create.fragment());
  return span;
}

// Returns the child span of a call that has one request.
OperationSpan OperationSpanOf(const Method& method, const CallTrace& trace) {
  const std::string_view bytes = trace.request.view();
  OperationSpan span;
  if (bytes.empty()) {
    return span;  // The call has ended before its request arrived.
  }
  if (method.request_type == "etcdserverpb.RangeRequest") {
    span = RangeSpan(bytes, method.type == MethodType::kServerStream);
  } else if (method.request_type == "etcdserverpb.TxnRequest") {
    span = TxnSpan(bytes);
  } else if (mvcc::PutRequest put;
             method.request_type == "etcdserverpb.PutRequest" && mvcc::DecodePut(bytes, &put)) {
    span.name = "put";
    span.attributes.Text("key", put.key);
  } else if (method.request_type == "etcdserverpb.DeleteRangeRequest") {
    const auto del = ParseForSpan<etcdserverpb::DeleteRangeRequest>(bytes);
    span.name = "delete_range";
    span.attributes.Text("range_begin", del.key()).Text("range_end", del.range_end());
  } else if (method.request_type == "etcdserverpb.CompactionRequest") {
    const auto compact = ParseForSpan<etcdserverpb::CompactionRequest>(bytes);
    span.name = "compact";
    span.attributes.Bool("is_physical", compact.physical()).Int("rev", compact.revision());
  } else if (method.request_type == "etcdserverpb.LeaseGrantRequest") {
    const auto grant = ParseForSpan<etcdserverpb::LeaseGrantRequest>(bytes);
    span.name = "lease_grant";
    span.attributes.Int("id", grant.id() != 0 ? grant.id() : trace.granted_lease)
        .Int("ttl", grant.ttl());
  } else if (method.request_type == "etcdserverpb.LeaseRevokeRequest") {
    span.name = "lease_revoke";
    span.attributes.Int("id", ParseForSpan<etcdserverpb::LeaseRevokeRequest>(bytes).id());
  }
  return span;
}

// Returns true if OpenTelemetry's conventions count this code as a failure of the server.
bool IsServerFailure(Code code) {
  return code == Code::kUnknown || code == Code::kDeadlineExceeded ||
         code == Code::kUnimplemented || code == Code::kInternal || code == Code::kUnavailable ||
         code == Code::kDataLoss;
}

std::string NewSpanId(Random& random) {
  std::string id;
  AppendBE64(&id, std::max<uint64_t>(random.Next64(), 1));  // An ID of 0 is invalid.
  return id;
}

// Produces the spans of one sampled call: a server span, and a child span for each operation.
class SpanObserver : public CallObserver {
 public:
  SpanObserver(BackgroundRecordQueue& queue, Call& call, otlp::SpanContext context, uint64_t seed)
      : queue_(queue),
        call_(call),
        clock_(call.loop().services().clock()),
        wall_offset_(clock_.WallNow() - clock_.Now()),
        context_(std::move(context)),
        random_(seed),
        id_(NewSpanId(random_)) {}

  void OnReleasingRequest() override {
    operation_ = OperationSpanOf(call_.method(), call_.trace());
  }
  void OnWatchCreate(std::string_view request, Error refusal) override {
    if (refusal == Error::kOk) {
      ExportChild(WatchSpan(request), call_.trace().counted_until, clock_.Now());
    }
  }
  void OnRenewalBegan(int64_t lease) override {
    renewed_lease_ = lease;
    renewal_began_ = clock_.Now();
  }
  void OnRenewalEnded() override {
    OperationSpan span{"lease_renew"};
    span.attributes.Int("id", renewed_lease_);
    ExportChild(span, renewal_began_, clock_.Now());
  }

  void OnEnd(const GrpcStatus& status) override {
    CallTrace& trace = call_.trace();
    const MonoTime now = clock_.Now();
    trace.Lap(trace.works_on, now);
    if (!operation_.has_value()) {
      operation_ = OperationSpanOf(call_.method(), trace);
    }
    if (!operation_->name.empty()) {
      ExportChild(*operation_, trace.began, now);
    }
    const std::string_view name = std::string_view(call_.method().path).substr(1);
    otlp::SpanEncoder span(context_, id_, name, otlppb::Span::SERVER,
                           ServerAttributes(name, status.code));
    if (IsServerFailure(status.code)) {
      span.SetError(FixedErrorText(status));
    }
    Export(span, trace.began, now);
  }

 private:
  otlp::Attributes ServerAttributes(std::string_view name, Code code) const {
    const CallTrace& trace = call_.trace();
    otlp::Attributes attributes;
    attributes.Text("rpc.system.name", "grpc")
        .Text("rpc.method", name)
        .Text("rpc.response.status_code", absl::StatusCodeToString(code))
        .Text("mainstay.client", trace.subject.address.view());
    if (trace.revision != 0) {
      attributes.Int("mainstay.revision", trace.revision);
    }
    // The client decides how long a bidirectional stream waits, so its phases say nothing.
    for (size_t i = 0; i < trace.spent.size(); ++i) {
      if (trace.spent[i].count() > 0 && call_.method().type != MethodType::kBidiStream) {
        attributes.Int("mainstay.time_ns." + std::string(kPhaseNames[i]), trace.spent[i].count());
      }
    }
    return attributes;
  }

  void ExportChild(const OperationSpan& operation, MonoTime began, MonoTime ended) {
    const otlp::SpanContext context{
        .trace_id = context_.trace_id, .parent_id = id_, .trace_state = context_.trace_state};
    otlp::SpanEncoder span(context, NewSpanId(random_), operation.name, otlppb::Span::INTERNAL,
                           operation.attributes);
    if (const CallTrace& trace = call_.trace(); trace.applied_at != MonoTime{0}) {
      span.AddEvent("Send raft proposal", std::max(began, trace.proposed_at) + wall_offset_);
      span.AddEvent("Receive raft result", trace.applied_at + wall_offset_);
    }
    Export(span, began, ended);
  }

  void Export(otlp::SpanEncoder& span, MonoTime began, MonoTime ended) {
    std::string bytes;
    span.AppendTo(bytes, began + wall_offset_, ended + wall_offset_);
    queue_.Add(bytes);
  }

  BackgroundRecordQueue& queue_;
  Call& call_;
  const Clock& clock_;
  const std::chrono::nanoseconds wall_offset_;  // Added to a MonoTime, it gives the WallTime.
  const otlp::SpanContext context_;
  SeededRandom random_;
  const std::string id_;  // The ID of the server span.
  std::optional<OperationSpan> operation_;
  int64_t renewed_lease_ = 0;
  MonoTime renewal_began_{};
};

RecordQueue::Params SpanQueueParams(TracerOptions options, MetricRegistry& metrics) {
  auto write = [options = std::move(options)](const RecordBatch& batch) -> StatusOr<uint64_t> {
    if (batch.count == 0) {
      return uint64_t{0};
    }
    const net::GrpcRequest request{
        .method = std::string(otlp::kExportMethod),
        .message = otlp::EncodeExportRequest(options.resource, options.version, batch.bytes),
        .timeout = kExportTimeout};
    const StatusOr<std::string> response = net::CallGrpc(options.collector, request);
    if (absl::IsDeadlineExceeded(response.status())) {
      return Unavailable(Message(response.status()));  // The queue repeats only such a batch.
    }
    MS_RETURN_IF_ERROR(response.status());
    return otlp::RejectedSpans(*response);
  };
  return {.bytes_max = 8 << 20,
          .batch_bytes = 512 << 10,
          .delay = std::chrono::seconds(5),
          .retry_delay = std::chrono::seconds(5),
          .write = std::move(write),
          .failure_message =
              "failed to export spans; check the collector at --distributed-tracing-address",
          .clock = SystemClock(),
          .written = metrics.AddCounter("mainstay_trace_spans_exported_total",
                                        "Spans that the trace collector has accepted."),
          .dropped = metrics.AddCounter("mainstay_trace_spans_dropped_total",
                                        "Spans that were dropped because the trace collector was "
                                        "too slow, was unavailable or rejected them.")};
}

class Tracer : public CallRecorder {
 public:
  Tracer(TracerOptions options, Random& random, MetricRegistry& metrics)
      : sampling_rate_(static_cast<uint64_t>(options.sampling_rate)),
        next_seed_(random.Next64()),
        queue_("traces", SpanQueueParams(std::move(options), metrics)) {}

  std::unique_ptr<CallObserver> Observe(Call& call) override {
    const std::optional<std::string_view> header = call.Metadata("traceparent");
    std::optional<otlp::SpanContext> context =
        header.has_value() ? otlp::ParseTraceParent(*header) : std::nullopt;
    if (context.has_value() ? !context->sampled : sampling_rate_ == 0) {
      return nullptr;
    }
    // Each call has its own generator, so that the event loops need no lock and no system call.
    SeededRandom random(next_seed_.fetch_add(1, std::memory_order_relaxed));
    if (context.has_value()) {
      const std::string_view state = call.Metadata("tracestate").value_or("");
      context->trace_state = state.size() <= kTraceStateBytesMax && ValidUtf8(state) ? state : "";
    } else if (random.Below(kSamplingRateMax) < sampling_rate_) {
      context.emplace().trace_id = NewSpanId(random);
      context->trace_id += NewSpanId(random);
    } else {
      return nullptr;
    }
    return std::make_unique<SpanObserver>(queue_, call, *std::move(context), random.Next64());
  }

 private:
  const uint64_t sampling_rate_;
  std::atomic<uint64_t> next_seed_;
  BackgroundRecordQueue queue_;
};

}  // namespace

std::unique_ptr<CallRecorder> NewTracer(TracerOptions options,
                                        Random& random,
                                        MetricRegistry& metrics) {
  return std::make_unique<Tracer>(std::move(options), random, metrics);
}

}  // namespace mainstay::api
