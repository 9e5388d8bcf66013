#include "api/observe/otlp.h"

#include <vector>

#include "base/common/coding.h"
#include "base/common/text.h"
#include "base/wire/describe.h"

namespace mainstay::api::otlp {
namespace {

// The bits of a span's flags. The first one is also a flag of the `traceparent` header.
constexpr uint32_t kSampledFlag = 1, kHasRemoteParentFlag = 0x100, kRemoteParentFlag = 0x200;
// Version 0 of `traceparent` defines only the flags "sampled" and "random".
constexpr uint8_t kDefinedTraceFlags = 3;

// Decodes `size` bytes from lowercase hex. Returns an empty string if `text` is anything else.
std::string HeaderBytes(std::string_view text, size_t size) {
  const std::string bytes = Unhex(text).value_or("");
  return bytes.size() == size && Hex(bytes) == text ? bytes : "";
}

}  // namespace

std::optional<SpanContext> ParseTraceParent(std::string_view header) {
  // The header is "version-traceid-parentid-flags". Later versions may append more fields, of which
  // only the separator matters here.
  constexpr size_t kVersion0Bytes = 55;
  const std::vector<std::string> parts = Split(header.substr(0, kVersion0Bytes + 1), '-');
  if (parts.size() < 4) {
    return std::nullopt;
  }
  const std::string version = HeaderBytes(parts[0], 1), flags = HeaderBytes(parts[3], 1);
  SpanContext context{.trace_id = HeaderBytes(parts[1], 16),
                      .parent_id = HeaderBytes(parts[2], 8),
                      .remote_parent = true};
  const auto is_id = [](const std::string& id) { return id.find_first_not_of('\0') != id.npos; };
  if (version.empty() || parts[0] == "ff" || flags.empty() || !is_id(context.trace_id) ||
      !is_id(context.parent_id)) {
    return std::nullopt;
  }
  const auto bits = static_cast<uint8_t>(flags[0]);
  if (parts[0] == "00" && (header.size() > kVersion0Bytes || bits > kDefinedTraceFlags)) {
    return std::nullopt;
  }
  context.sampled = (bits & kSampledFlag) != 0;
  return context;
}

otlppb::Attribute::Value& Attributes::Add(std::string_view key) {
  otlppb::Attribute& attribute = *list_.Add();
  attribute.set_key(std::string(key));
  return *attribute.mutable_value();
}

Attributes& Attributes::Text(std::string_view key, std::string_view text) {
  Add(key).set_text(wire::PrintableText(text));
  return *this;
}

Attributes& Attributes::Int(std::string_view key, int64_t value) {
  Add(key).set_number(value);
  return *this;
}

Attributes& Attributes::Bool(std::string_view key, bool value) {
  Add(key).set_flag(value);
  return *this;
}

SpanEncoder::SpanEncoder(const SpanContext& context,
                         std::string_view id,
                         std::string_view name,
                         otlppb::Span::Kind kind,
                         const Attributes& attributes) {
  span_.set_trace_id(context.trace_id);
  span_.set_span_id(std::string(id));
  span_.set_trace_state(context.trace_state);
  span_.set_parent_span_id(context.parent_id);
  span_.set_name(std::string(name));
  span_.set_kind(kind);
  span_.set_flags(kSampledFlag | kHasRemoteParentFlag |
                  (context.remote_parent ? kRemoteParentFlag : 0));
  *span_.mutable_attributes() = attributes.list();
}

void SpanEncoder::AddEvent(std::string_view name, WallTime time) {
  otlppb::Span::Event& event = *span_.add_events();
  event.set_name(std::string(name));
  event.set_time(static_cast<uint64_t>(time.count()));
}

void SpanEncoder::SetError(std::string_view message) {
  span_.mutable_status()->set_message(std::string(message));
  span_.mutable_status()->set_code(otlppb::Span::Status::FAILED);
}

void SpanEncoder::AppendTo(std::string& spans, WallTime began, WallTime ended) {
  span_.set_start_time(static_cast<uint64_t>(began.count()));
  span_.set_end_time(static_cast<uint64_t>(ended.count()));
  spans += holder_.SerializeAsString();
}

std::string EncodeExportRequest(const std::map<std::string, std::string>& resource,
                                std::string_view version,
                                std::string_view spans) {
  Attributes attributes;
  for (const auto& [key, value] : resource) {
    attributes.Text(wire::PrintableText(key), value);
  }
  otlppb::ScopeSpans head;
  head.mutable_scope()->set_name("mainstay");
  head.mutable_scope()->set_version(std::string(version));
  otlppb::ExportRequest request;
  otlppb::ResourceSpans& content = *request.mutable_resource_spans();
  *content.mutable_resource()->mutable_attributes() = attributes.list();
  // Protobuf parses concatenated messages as one message with the fields of all.
  content.set_scope_spans(head.SerializeAsString().append(spans));
  return request.SerializeAsString();
}

StatusOr<uint64_t> RejectedSpans(const std::string& response) {
  otlppb::ExportResponse parsed;
  if (!parsed.ParseFromString(response)) {
    return Internal("the collector's response is malformed");
  }
  return static_cast<uint64_t>(parsed.partial_success().rejected_spans());
}

}  // namespace mainstay::api::otlp
