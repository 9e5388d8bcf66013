// Reads W3C trace contexts, and encodes spans in the OpenTelemetry protocol (OTLP).
//
// Threads     All functions are thread-safe.
// Sources     W3C Trace Context, level 2. open-telemetry/opentelemetry-proto, version 1:
//             trace_service.proto, trace.proto, resource.proto and common.proto.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>

#include "base/common/status.h"
#include "base/env/clock.h"
#include "proto/otlppb/trace.pb.h"

namespace mainstay::api::otlp {

inline constexpr std::string_view kExportMethod =
    "/opentelemetry.proto.collector.trace.v1.TraceService/Export";

// What a span inherits from its parent.
struct SpanContext {
  std::string trace_id{};     // 16 bytes.
  std::string parent_id{};    // The 8 bytes of the parent's span ID, or empty for a root span.
  std::string trace_state{};  // The `tracestate` header, which must be UTF-8.
  bool sampled = true;
  bool remote_parent = false;
};

// Parses a `traceparent` header. Returns nullopt if the header is invalid.
std::optional<SpanContext> ParseTraceParent(std::string_view header);

// The attributes of a span.
class Attributes {
 public:
  // Adds `text` in the form of wire::PrintableText(). A collector rejects a whole export if one
  // string is not UTF-8.
  Attributes& Text(std::string_view key, std::string_view text);
  Attributes& Int(std::string_view key, int64_t value);
  Attributes& Bool(std::string_view key, bool value);
  const google::protobuf::RepeatedPtrField<otlppb::Attribute>& list() const { return list_; }

 private:
  otlppb::Attribute::Value& Add(std::string_view key);

  google::protobuf::RepeatedPtrField<otlppb::Attribute> list_;
};

// Encodes one span.
class SpanEncoder {
 public:
  // `id` has 8 bytes.
  SpanEncoder(const SpanContext& context,
              std::string_view id,
              std::string_view name,
              otlppb::Span::Kind kind,
              const Attributes& attributes);
  SpanEncoder(const SpanEncoder&) = delete;
  SpanEncoder& operator=(const SpanEncoder&) = delete;
  void AddEvent(std::string_view name, WallTime time);
  // Marks the span as failed. `message` must be UTF-8.
  void SetError(std::string_view message);
  // Completes the span and appends it to `spans`, which is an input for EncodeExportRequest().
  void AppendTo(std::string& spans, WallTime began, WallTime ended);

 private:
  otlppb::ScopeSpans holder_;
  otlppb::Span& span_ = *holder_.add_spans();
};

// Returns an ExportTraceServiceRequest with `spans`. `resource` has the attributes that describe
// this process, and `version` is Mainstay's version.
std::string EncodeExportRequest(const std::map<std::string, std::string>& resource,
                                std::string_view version,
                                std::string_view spans);
// Returns the number of spans that an ExportTraceServiceResponse reports as rejected, or
// Internal if the response is malformed.
StatusOr<uint64_t> RejectedSpans(const std::string& response);

}  // namespace mainstay::api::otlp
