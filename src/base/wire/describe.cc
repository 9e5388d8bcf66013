#include "base/wire/describe.h"

#include <algorithm>
#include <utility>

#include "google/protobuf/descriptor.h"

#include "base/common/coding.h"
#include "base/common/go_text.h"
#include "base/common/json_writer.h"

namespace mainstay::wire {
namespace {

using google::protobuf::Descriptor;
using google::protobuf::FieldDescriptor;

struct DescriptionLimits {
  size_t key_bytes;
  // No more fields are added once the description has this many bytes.
  size_t total_bytes;
};
constexpr DescriptionLimits kTextLimits{.key_bytes = 256, .total_bytes = 1024};
// JSON has no total limit, because a client could otherwise hide an operation behind padding.
constexpr DescriptionLimits kJsonLimits{.key_bytes = 1024, .total_bytes = SIZE_MAX};
// The only packed list in a request holds the filters of a watch, of which two exist.
constexpr int kJsonPackedNumbersMax = 16;
// A message that is nested deeper than this appears in JSON as one string, in the form of
// Describe(). Tools such as jq stop at the first line of a file that is nested too deeply.
constexpr int kJsonDepthMax = 16;

// The string and bytes fields that DescribeAsJson() shows. None of them may hold a secret.
constexpr std::string_view kShownTextFields[] = {"key",    "range_end", "name",    "user",
                                                 "role",   "peerURLs",  "version", "pattern",
                                                 "prefix", "prefixes",  "member",  "id"};
// The fields that hold a lease ID or a member ID. As JSON numbers, IDs would lose precision.
constexpr std::string_view kIdFields[] = {"ID", "lease", "memberID", "targetID"};

std::string DescribeNumber(const FieldDescriptor& field, uint64_t number) {
  if (field.type() == FieldDescriptor::TYPE_BOOL) {
    return number != 0 ? "true" : "false";
  }
  const google::protobuf::EnumValueDescriptor* const named =
      field.enum_type() != nullptr
          ? field.enum_type()->FindValueByNumber(static_cast<int32_t>(number))
          : nullptr;
  return named != nullptr ? std::string(named->name())
                          : std::to_string(static_cast<int64_t>(number));
}

// Appends a description of each field in `bytes` to `out`, each followed by a space.
void DescribeFields(const Descriptor& type,
                    std::string_view bytes,
                    const DescriptionLimits& limits,
                    std::string& out) {
  for (WireReader r(bytes); r.Next();) {
    if (out.size() >= limits.total_bytes) {
      out += "... ";
      return;
    }
    const auto* const field = type.FindFieldByNumber(static_cast<int>(r.field()));
    if (field == nullptr) {
      continue;
    }
    const std::string name(field->name());
    if (r.type() == WireType::kVarint) {
      out += name + ":" + DescribeNumber(*field, r.varint()) + " ";
    } else if (field->message_type() != nullptr) {
      out += name + ":<";
      DescribeFields(*field->message_type(), r.bytes(), limits, out);
      out += "> ";
    } else if (name == "key" || name == "range_end") {
      out += name + ":" + GoQuote(r.bytes().substr(0, limits.key_bytes));
      out += r.bytes().size() > limits.key_bytes ? "... " : " ";
    } else if (name == "value") {
      out += "value_size:" + std::to_string(r.bytes().size()) + " ";
    }
  }
}

void WriteNumber(const FieldDescriptor& field, uint64_t number, JsonWriter& out) {
  if (std::ranges::count(kIdFields, field.name()) > 0) {
    out.Value(HexId(number));
  } else if (field.enum_type() != nullptr) {
    out.Value(DescribeNumber(field, number));
  } else {
    out.Value(RawJson{DescribeNumber(field, number)});
  }
}

void WriteObject(const Descriptor& type, std::string_view bytes, int depth, JsonWriter& out);

// Writes the value of the field at which `r` is positioned. Writes several values if the field is a
// packed list of numbers.
void WriteValue(const FieldDescriptor& field, const WireReader& r, int depth, JsonWriter& out) {
  if (field.message_type() != nullptr && depth < kJsonDepthMax) {
    WriteObject(*field.message_type(), r.bytes(), depth + 1, out);
  } else if (field.message_type() != nullptr) {
    std::string text;
    DescribeFields(*field.message_type(), r.bytes(), kJsonLimits, text);
    out.Value(text);
  } else if (field.cpp_type() == FieldDescriptor::CPPTYPE_STRING) {
    if (field.name() == "value") {
      out.Value(r.bytes().size());
    } else {
      out.Value(PrintableText(r.bytes()));
    }
  } else if (field.is_repeated()) {
    int count = 0;
    ForEachVarint(r, [&](uint64_t number) {
      WriteNumber(field, number, out);
      return ++count < kJsonPackedNumbersMax;
    });
  } else {
    WriteNumber(field, r.varint(), out);
  }
}

void WriteObject(const Descriptor& type, std::string_view bytes, int depth, JsonWriter& out) {
  out.BeginObject();
  // The repeated field whose array is open. In canonical form, its elements are adjacent.
  const FieldDescriptor* list = nullptr;
  for (WireReader r(bytes); r.Next();) {
    const FieldDescriptor* const field = type.FindFieldByNumber(static_cast<int>(r.field()));
    const bool is_text = field != nullptr && field->cpp_type() == FieldDescriptor::CPPTYPE_STRING;
    const bool size_only = is_text && field->name() == "value";
    if (field == nullptr ||
        (is_text && !size_only && std::ranges::count(kShownTextFields, field->name()) == 0)) {
      continue;
    }
    if (field != list) {
      if (list != nullptr) {
        out.End();
      }
      list = field->is_repeated() ? field : nullptr;
      out.Key(size_only ? "value_size" : std::string_view(field->name()));
      if (list != nullptr) {
        out.BeginArray();
      }
    }
    WriteValue(*field, r, depth, out);
  }
  if (list != nullptr) {
    out.End();
  }
  out.End();
}

}  // namespace

std::string PrintableText(std::string_view text) {
  const std::string_view shown = text.substr(0, kJsonLimits.key_bytes);
  const auto plain = [](char c) { return c >= ' ' && c <= '~' && c != '"' && c != '\\'; };
  std::string out(shown);
  if (!std::ranges::all_of(shown, plain)) {
    out = EscapedText(shown);
  }
  if (shown.size() < text.size()) {
    out += "\\...";
  }
  return out;
}

std::string DescribeAsJson(const Schema& schema, std::string_view bytes) {
  JsonWriter out;
  WriteObject(schema.type(), bytes, 1, out);
  return out.Finish();
}

std::string Describe(const Schema& schema, std::string_view bytes) {
  std::string out;
  DescribeFields(schema.type(), bytes, kTextLimits, out);
  if (!out.empty()) {
    out.pop_back();
  }
  return out;
}

}  // namespace mainstay::wire
