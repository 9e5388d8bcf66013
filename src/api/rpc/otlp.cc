#include "api/rpc/otlp.h"

#include <vector>

#include "base/common/coding.h"
#include "base/common/text.h"
#include "base/wire/describe.h"

namespace mainstay::rpc::otlp {
namespace {

// The field numbers of OTLP's messages.
enum ExportRequestField : uint8_t { kResourceSpans = 1 };
enum ExportResponseField : uint8_t { kPartialSuccess = 1 };
enum PartialSuccessField : uint8_t { kRejectedSpans = 1 };
enum ResourceSpansField : uint8_t { kResource = 1, kScopeSpans = 2 };
enum ResourceField : uint8_t { kResourceAttributes = 1 };
enum ScopeSpansField : uint8_t { kScope = 1, kSpans = 2 };
enum ScopeField : uint8_t { kScopeName = 1, kScopeVersion = 2 };
enum KeyValueField : uint8_t { kAttributeKey = 1, kAttributeValue = 2 };
enum AnyValueField : uint8_t { kStringValue = 1, kBoolValue = 2, kIntValue = 3 };
enum EventField : uint8_t { kEventTime = 1, kEventName = 2 };
enum StatusField : uint8_t { kStatusMessage = 2, kStatusCode = 3 };
enum SpanField : uint8_t {
  kTraceId = 1,
  kSpanId = 2,
  kTraceState = 3,
  kParentSpanId = 4,
  kSpanName = 5,
  kSpanKind = 6,
  kStartTime = 7,
  kEndTime = 8,
  kSpanAttributes = 9,
  kSpanEvents = 11,
  kSpanStatus = 15,
  kSpanFlags = 16,
};

constexpr uint64_t kStatusCodeError = 2;
// The bits of a span's flags. The first one is also a flag of the `traceparent` header.
constexpr uint32_t kSampledFlag = 1, kHasRemoteParentFlag = 0x100, kRemoteParentFlag = 0x200;
// Version 0 of `traceparent` defines only the flags "sampled" and "random".
constexpr uint8_t kDefinedTraceFlags = 3;

template <class Number>
void AppendFixedField(std::string& to, uint32_t number, Number value) {
  AppendVarint(&to, WireTag(number, sizeof value == 8 ? WireType::kFixed64 : WireType::kFixed32));
  char bytes[sizeof value];
  StoreLE(bytes, value);
  to.append(bytes, sizeof value);
}

// Returns a message whose only field is `number`, with the content `bytes`.
std::string MessageWith(uint32_t number, std::string_view bytes) {
  std::string message;
  AppendBytesField(&message, number, bytes);
  return message;
}

// Returns an AnyValue with a number. Unlike most fields, this one must be present even if it is 0.
std::string NumberValue(AnyValueField type, uint64_t value) {
  std::string message;
  AppendVarint(&message, VarintTag(type));
  AppendVarint(&message, value);
  return message;
}

std::string TextValue(std::string_view text) {
  return MessageWith(kStringValue, wire::PrintableText(text));
}

void AppendAttribute(std::string& to,
                     uint32_t number,
                     std::string_view key,
                     std::string_view value) {
  AppendBytesField(&to, number,
                   MessageWith(kAttributeKey, key) + MessageWith(kAttributeValue, value));
}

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

Attributes& Attributes::Text(std::string_view key, std::string_view text) {
  AppendAttribute(encoded_, kSpanAttributes, key, TextValue(text));
  return *this;
}

Attributes& Attributes::Int(std::string_view key, int64_t value) {
  AppendAttribute(encoded_, kSpanAttributes, key,
                  NumberValue(kIntValue, static_cast<uint64_t>(value)));
  return *this;
}

Attributes& Attributes::Bool(std::string_view key, bool value) {
  AppendAttribute(encoded_, kSpanAttributes, key, NumberValue(kBoolValue, value ? 1 : 0));
  return *this;
}

SpanEncoder::SpanEncoder(const SpanContext& context,
                         std::string_view id,
                         std::string_view name,
                         SpanKind kind,
                         const Attributes& attributes) {
  AppendBytesField(&encoded_, kTraceId, context.trace_id);
  AppendBytesField(&encoded_, kSpanId, id);
  AppendBytesField(&encoded_, kTraceState, context.trace_state);
  AppendBytesField(&encoded_, kParentSpanId, context.parent_id);
  AppendBytesField(&encoded_, kSpanName, name);
  AppendVarintField(&encoded_, kSpanKind, static_cast<uint64_t>(kind));
  AppendFixedField(
      encoded_, kSpanFlags,
      kSampledFlag | kHasRemoteParentFlag | (context.remote_parent ? kRemoteParentFlag : 0));
  encoded_ += attributes.encoded();
}

void SpanEncoder::AddEvent(std::string_view name, WallTime time) {
  std::string event = MessageWith(kEventName, name);
  AppendFixedField(event, kEventTime, time.count());
  AppendBytesField(&encoded_, kSpanEvents, event);
}

void SpanEncoder::SetError(std::string_view message) {
  std::string status = MessageWith(kStatusMessage, message);
  AppendVarintField(&status, kStatusCode, kStatusCodeError);
  AppendBytesField(&encoded_, kSpanStatus, status);
}

void SpanEncoder::AppendTo(std::string& spans, WallTime began, WallTime ended) {
  AppendFixedField(encoded_, kStartTime, began.count());
  AppendFixedField(encoded_, kEndTime, ended.count());
  AppendBytesField(&spans, kSpans, encoded_);
}

std::string EncodeExportRequest(const std::map<std::string, std::string>& resource,
                                std::string_view version,
                                std::string_view spans) {
  std::string attributes;
  for (const auto& [key, value] : resource) {
    AppendAttribute(attributes, kResourceAttributes, wire::PrintableText(key), TextValue(value));
  }
  std::string scope_spans = MessageWith(
      kScope, MessageWith(kScopeName, "mainstay") + MessageWith(kScopeVersion, version));
  scope_spans += spans;
  return MessageWith(kResourceSpans,
                     MessageWith(kResource, attributes) + MessageWith(kScopeSpans, scope_spans));
}

uint64_t RejectedSpans(std::string_view response) {
  for (WireReader outer(response); outer.Next();) {
    for (WireReader r(outer.bytes()); outer.tag() == BytesTag(kPartialSuccess) && r.Next();) {
      if (r.tag() == VarintTag(kRejectedSpans)) {
        return r.varint();
      }
    }
  }
  return 0;
}

}  // namespace mainstay::rpc::otlp
