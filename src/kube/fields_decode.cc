// Implements DecodeObject().
#include <algorithm>
#include <bit>
#include <cmath>
#include <iterator>
#include <map>
#include <utility>

#include "fmt/format.h"

#include "base/common/coding.h"
#include "base/common/go_text.h"
#include "base/common/json.h"
#include "base/common/time_text.h"
#include "base/common/utf8.h"
#include "kube/encoding.h"
#include "kube/fields.h"
#include "kube/objects.h"

namespace mainstay::kube {
namespace {

using enum Field::Kind;
using Shape = FieldSchema::Shape;
using Type = FieldSchema::Type;

constexpr size_t kFieldsMax = 200'000;
constexpr int kDepthMax = 100;
constexpr int kGuessedDepthMax = 24;  // Below this depth, an unknown field is always a string.

// Returns true if `bytes` are a well-formed protobuf message without groups.
bool IsPlainMessage(std::string_view bytes) {
  WireReader reader(bytes);
  while (reader.Next()) {
    if (reader.type() == WireType::kGroup) {
      return false;
    }
  }
  return reader.ok();
}

bool IsText(std::string_view bytes) {
  const auto is_control = [](uint8_t c) { return c < ' ' && c != '\n' && c != '\t' && c != '\r'; };
  return std::ranges::none_of(bytes, is_control) && ValidUtf8(bytes);
}

// Returns a reader at the last field `number` of `message`. An absent field reads as zero or empty.
WireReader FieldOf(std::string_view message, uint32_t number) {
  WireReader found("");
  for (WireReader reader(message); reader.Next();) {
    if (reader.field() == number) {
      found = reader;
    }
  }
  return found;
}

// Returns true if the field at `reader` is encoded as `schema` says.
bool Conforms(const WireReader& reader, const FieldSchema& schema) {
  const bool is_map = schema.shape == Shape::kMap;
  if (!is_map && (schema.type == Type::kBool || schema.type == Type::kInteger)) {
    return reader.type() == WireType::kVarint;
  }
  const bool is_string = !is_map && (schema.type == Type::kString || schema.type == Type::kBytes);
  return reader.type() == WireType::kBytes && (is_string || IsPlainMessage(reader.bytes()));
}

Field TimeField(std::string_view message, const char* format) {
  if (message.empty()) {
    return {kLiteral, "null"};
  }
  const absl::Time time = absl::FromUnixSeconds(FieldOf(message, 1).i64()) +
                          absl::Nanoseconds(FieldOf(message, 2).i32());
  return {kString, absl::FormatTime(format, time, absl::UTCTimeZone())};
}

// Returns the value of CBOR's major type 7 whose argument is `bits` and has `size` bytes.
Field CborLiteral(uint64_t bits, size_t size) {
  if (size < 2) {
    return {kLiteral, bits == 20 ? "false" : bits == 21 ? "true" : "null"};
  }
  double number = size == 8 ? std::bit_cast<double>(bits)
                            : double{std::bit_cast<float>(static_cast<uint32_t>(bits))};
  if (size == 2) {  // IEEE 754 half precision. Kubernetes stores no infinity or NaN.
    const int exponent = static_cast<int>(bits >> 10 & 31);
    const int digits = static_cast<int>(bits & 1023) + (exponent > 0 ? 1024 : 0);
    number = std::ldexp(bits >> 15 != 0 ? -digits : digits, std::max(exponent, 1) - 25);
  }
  return {kLiteral, fmt::format("{}", number)};
}

// Removes white space from the start of `in`, and then `c`. Returns false if `c` is not there.
bool ConsumeMark(std::string_view& in, char c) {
  in.remove_prefix(std::min(in.find_first_not_of(" \t\r\n"), in.size()));
  const bool found = in.starts_with(c);
  in.remove_prefix(found ? 1 : 0);
  return found;
}

void SortFields(Field& field) {
  if (field.kind == kMap) {
    std::ranges::stable_sort(field.children, {}, &Field::name);
  }
  std::ranges::for_each(field.children, SortFields);
}

void AddChild(Field& parent, std::string_view name, Field child) {
  child.name = name;
  parent.children.push_back(std::move(child));
}

// Each method returns an absent field for malformed input. Those that take `in` consume one value.
class FieldDecoder {
 public:
  bool exceeded_limits() const { return exceeded_; }

  Field ProtobufObject(const Envelope& envelope) {
    if (!IsPlainMessage(envelope.whole) || !IsPlainMessage(envelope.type) ||
        !IsPlainMessage(envelope.object)) {
      return {};
    }
    const std::string version(FieldOf(envelope.type, 1).bytes());
    const std::string kind(FieldOf(envelope.type, 2).bytes());
    Field object = Message(envelope.object, SchemaOf(version, kind), 0);
    AddChild(object, "apiVersion", {kString, version});
    AddChild(object, "kind", {kString, kind});
    return object;
  }

  // The class Json is not enough here. It rounds numbers, and many definitions are too deep for it.
  Field JsonDocument(std::string_view text, int depth) {
    Field value = JsonValue(text, depth);
    return text.find_first_not_of(" \t\r\n") == std::string_view::npos ? std::move(value) : Field();
  }

  // Source: RFC 8949. Kubernetes writes no indefinite lengths, and writes text as byte strings.
  Field CborValue(std::string_view& in, int depth) {
    enum Major : uint8_t {
      kUnsigned,
      kNegative,
      kByteString,
      kText,
      kArray,
      kPairs,
      kTag,
      kSimple
    };
    if (in.empty() || !Admit(depth)) {
      return {};
    }
    const int major = static_cast<uint8_t>(in[0]) >> 5, info = in[0] & 31;
    const size_t size = info < 24 ? 0 : size_t{1} << (info - 24);
    if (size > 8 || size >= in.size()) {
      return {};
    }
    uint64_t argument = size == 0 ? static_cast<uint64_t>(info) : 0;
    for (const char byte : in.substr(1, size)) {
      argument = argument << 8 | static_cast<uint8_t>(byte);
    }
    in.remove_prefix(1 + size);
    switch (major) {
      case kUnsigned:
        return {kLiteral, std::to_string(argument)};
      case kNegative:
        return {kLiteral, std::to_string(static_cast<int64_t>(~argument))};
      case kByteString:
      case kText:
        if (argument > in.size()) {
          return {};
        }
        return {kString, std::string(std::exchange(in, in.substr(argument)).substr(0, argument))};
      case kTag:
        return CborValue(in, depth + 1);
      case kSimple:
        return CborLiteral(argument, size);
      default:
        return CborChildren(in, major == kArray ? kList : kMap, argument, depth + 1);
    }
  }

 private:
  // Counts one field. Returns false once a limit is exceeded.
  bool Admit(int depth) {
    exceeded_ = exceeded_ || ++fields_ > kFieldsMax || depth > kDepthMax;
    return !exceeded_;
  }

  Field CborChildren(std::string_view& in, Field::Kind kind, uint64_t count, int depth) {
    Field out{kind};
    for (; count > 0; --count) {
      const Field name = kind == kMap ? CborValue(in, depth) : Field{kString};
      AddChild(out, name.text, CborValue(in, depth));
      if (name.kind != kString || !out.children.back().exists()) {
        return {};
      }
    }
    return out;
  }

  static Field JsonString(std::string_view& in) {
    if (!ConsumeMark(in, '"')) {
      return {};
    }
    size_t end = 0;
    while (end < in.size() && in[end] != '"') {
      end += in[end] == '\\' ? 2U : 1U;
    }
    if (end >= in.size()) {
      return {};
    }
    const std::string_view text = std::exchange(in, in.substr(end + 1)).substr(0, end);
    if (text.find('\\') == std::string_view::npos) {
      return {kString, std::string(text)};
    }
    const Json escaped(fmt::format("\"{}\"", text));
    return escaped.ok() ? Field{kString, escaped.String()} : Field();
  }

  Field JsonValue(std::string_view& in, int depth) {
    if (!Admit(depth)) {
      return {};
    }
    const bool is_map = ConsumeMark(in, '{');
    if (!is_map && !ConsumeMark(in, '[')) {
      const std::string_view word = in.substr(0, in.find_first_not_of("0123456789+-.Eaeflnrstu"));
      in.remove_prefix(word.size());
      return word.empty() ? JsonString(in) : Field{kLiteral, std::string(word)};
    }
    Field out{is_map ? kMap : kList};
    while (!ConsumeMark(in, is_map ? '}' : ']')) {
      if (!out.children.empty() && !ConsumeMark(in, ',')) {
        return {};
      }
      const Field name = is_map ? JsonString(in) : Field();
      if (is_map && (!name.exists() || !ConsumeMark(in, ':'))) {
        return {};
      }
      AddChild(out, name.text, JsonValue(in, depth + 1));
      if (!out.children.back().exists()) {
        return {};
      }
    }
    return out;
  }

  Field KnownValue(const WireReader& reader, const FieldSchema& schema, int depth) {
    const std::string_view bytes = reader.bytes();
    switch (schema.type) {
      case Type::kMessage:
        return Message(bytes, *schema.message, depth + 1);
      case Type::kString:
        return {kString, std::string(bytes)};
      case Type::kBytes:
        return {kString, ToBase64(bytes)};
      case Type::kBool:
        return {kLiteral, reader.varint() != 0 ? "true" : "false"};
      case Type::kInteger:
        return {kLiteral, std::to_string(reader.i64())};
      case Type::kTime:
        return TimeField(bytes, "%Y-%m-%dT%H:%M:%SZ");
      case Type::kMicroTime:
        return TimeField(bytes, kRfc3339Micros);
      case Type::kIntOrString:  // Its fields are the choice, the integer and the string.
        return FieldOf(bytes, 1).varint() == 0
                   ? Field{kLiteral, std::to_string(FieldOf(bytes, 2).i32())}
                   : Field{kString, std::string(FieldOf(bytes, 3).bytes())};
      case Type::kJson:
        if (Field json = JsonDocument(FieldOf(bytes, 1).bytes(), depth + 1); json.exists()) {
          return json;
        }
        break;
      case Type::kQuantity:
        break;
    }
    return {kString, std::string(FieldOf(bytes, 1).bytes())};
  }

  // Many strings also parse as messages. A leading newline is more likely the tag of field 1.
  Field GuessedValue(const WireReader& reader, int depth) {
    const std::string_view bytes = reader.bytes();
    if (reader.type() != WireType::kBytes) {
      return {kLiteral, std::to_string(reader.i64())};
    }
    const bool is_message = depth < kGuessedDepthMax &&
                            (bytes.starts_with('\n') || !IsText(bytes)) && IsPlainMessage(bytes);
    return is_message ? Message(bytes, {}, depth + 1) : Field{kString, std::string(bytes)};
  }

  // Adds one occurrence of a field to `field`, which has the earlier occurrences.
  void AddKnown(const WireReader& reader, const FieldSchema& schema, int depth, Field& field) {
    if (schema.shape == Shape::kMap) {
      field.kind = kMap;
      AddChild(field, FieldOf(reader.bytes(), 1).bytes(),
               KnownValue(FieldOf(reader.bytes(), 2), schema, depth + 1));
    } else if (schema.shape == Shape::kList) {
      field.kind = kList;
      AddChild(field, "", KnownValue(reader, schema, depth + 1));
    } else if (schema.shape == Shape::kSingle || schema.type == Type::kMessage ||
               reader.varint() != 0 || !reader.bytes().empty()) {
      field = KnownValue(reader, schema, depth);
    }
  }

  Field Message(std::string_view bytes, const MessageSchema& schema, int depth) {
    std::map<uint32_t, Field> known, unknown;
    for (WireReader reader(bytes); reader.Next() && Admit(depth);) {
      const auto found = schema.find(reader.field());
      if (found != schema.end() && Conforms(reader, found->second)) {
        AddKnown(reader, found->second, depth, known[reader.field()]);
      } else {
        AddChild(unknown[reader.field()], "", GuessedValue(reader, depth));
      }
    }
    Field out{kMap};
    for (auto& [number, field] : known) {
      if (const std::string& name = schema.at(number).name; name.empty()) {
        out.kind = field.kind;
        std::ranges::move(field.children, std::back_inserter(out.children));
      } else if (field.exists()) {
        AddChild(out, name, std::move(field));
      }
    }
    for (auto& [number, list] : unknown) {
      list.kind = kList;
      AddChild(out, std::to_string(number),
               std::move(list.children.size() == 1 ? list.children[0] : list));
    }
    return out;
  }

  size_t fields_ = 0;
  bool exceeded_ = false;
};

}  // namespace

std::optional<Field> DecodeObject(std::string_view value) {
  const PlainValue plain(value);
  std::string_view bytes = plain.bytes();
  FieldDecoder decoder;
  Field object;
  if (plain.encoding() == Encoding::kProtobuf) {
    object = decoder.ProtobufObject(ReadEnvelope(bytes).value_or(Envelope()));
  } else if (plain.encoding() == Encoding::kJson) {
    object = decoder.JsonDocument(bytes, 0);
  } else if (plain.encoding() == Encoding::kCbor) {
    object = decoder.CborValue(bytes, 0);
    if (!bytes.empty()) {
      return std::nullopt;
    }
  }
  SortFields(object);
  if (decoder.exceeded_limits() || !object["apiVersion"].exists() || object["kind"].text.empty()) {
    return std::nullopt;
  }
  return object;
}

}  // namespace mainstay::kube
