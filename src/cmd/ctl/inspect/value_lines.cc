#include "cmd/ctl/inspect/value_lines.h"

#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <utility>

#include "base/common/coding.h"
#include "base/common/json.h"
#include "base/common/text.h"
#include "base/common/utf8.h"
#include "kube/encoding.h"
#include "kube/objects.h"

namespace mainstay::cli {
namespace {

constexpr int kFieldDepthMax = 16;

// Collects lines, and drops those beyond the limit.
struct LimitedLines {
  void Add(std::string line) {
    if (!overflowed()) {
      lines.push_back(std::move(line));
    }
  }
  // Adds each line of `text` with `prefix` before it.
  void AddText(std::string_view prefix, std::string_view text) {
    do {
      const std::string_view line = text.substr(0, text.find('\n'));
      Add(fmt::format("{}{}", prefix, line));
      text.remove_prefix(std::min(line.size() + 1, text.size()));
    } while (!text.empty() && !overflowed());
  }
  bool overflowed() const { return lines.size() > kValueLinesMax; }

  std::vector<std::string> lines;
};

// Returns the length of the JSON string at the start of `json`, with its quotes.
size_t JsonStringLength(std::string_view json) {
  size_t at = 1;
  while (at < json.size() && json[at] != '"') {
    at += json[at] == '\\' ? 2U : 1U;
  }
  return at + 1;
}

// Adds one line for each member and element of a valid JSON document. This function only moves white
// space, because a parser and a printer would round numbers and merge duplicate names.
void AddIndentedJson(std::string_view json, LimitedLines* out) {
  size_t depth = 0;
  std::string line;
  const auto end_line = [&] { out->Add(std::exchange(line, std::string(2 * depth, ' '))); };
  for (json = Trim(json); !json.empty() && !out->overflowed();) {
    const char c = json.front();
    const std::string_view token = json.substr(0, c == '"' ? JsonStringLength(json) : 1);
    json = Trim(json.substr(token.size()));
    const bool opens = c == '{' || c == '[';
    if (opens && (json.starts_with('}') || json.starts_with(']'))) {
      line += {c, json.front()};
      json = Trim(json.substr(1));
      continue;
    }
    if (c == '}' || c == ']') {
      --depth;
      end_line();
    }
    line += c == ':' ? ": " : token;
    if (opens || c == ',') {
      depth += opens ? 1 : 0;
      end_line();
    }
  }
  out->Add(std::move(line));
}

// Returns the path of the field `number` in the message at `parent`. The fields that all Kubernetes
// objects share get their names, and the others keep their numbers.
std::string FieldPath(const std::string& parent, uint32_t number) {
  static const auto& names = *new std::map<std::string_view, std::string_view>{
      {"type.1", "apiVersion"},
      {"type.2", "kind"},
      {".1", "metadata"},
      {".metadata.1", "name"},
      {".metadata.2", "generateName"},
      {".metadata.3", "namespace"},
      {".metadata.4", "selfLink"},
      {".metadata.5", "uid"},
      {".metadata.6", "resourceVersion"},
      {".metadata.7", "generation"},
      {".metadata.8", "creationTimestamp"},
      {".metadata.9", "deletionTimestamp"},
      {".metadata.10", "deletionGracePeriodSeconds"},
      {".metadata.11", "labels"},
      {".metadata.12", "annotations"},
      {".metadata.13", "ownerReferences"},
      {".metadata.14", "finalizers"},
      {".metadata.17", "managedFields"},
      {".metadata.labels.1", "key"},
      {".metadata.labels.2", "value"},
      {".metadata.annotations.1", "key"},
      {".metadata.annotations.2", "value"},
      {".metadata.managedFields.1", "manager"},
      {".metadata.managedFields.2", "operation"},
      {".metadata.managedFields.3", "apiVersion"},
      {".metadata.managedFields.4", "time"},
      {".metadata.managedFields.6", "fieldsType"},
      {".metadata.managedFields.7", "fieldsV1"},
      {".metadata.managedFields.8", "subresource"}};
  std::string path = fmt::format("{}.{}", parent, number);
  const auto name = names.find(path);
  return name == names.end() ? path : fmt::format("{}.{}", parent, name->second);
}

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

// Guesses whether a length-delimited field is a string, because many strings also parse as messages. A
// leading newline is more likely the tag of field 1.
bool LooksLikeText(std::string_view bytes) {
  const auto is_control = [](char c) {
    return static_cast<uint8_t>(c) < ' ' && c != '\n' && c != '\t' && c != '\r';
  };
  return !bytes.starts_with('\n') && std::ranges::none_of(bytes, is_control) && ValidUtf8(bytes);
}

// Adds one line for each scalar field in `message` and in its nested messages.
void AddProtobufFields(std::string_view message,
                       const std::string& parent,
                       int depth,
                       LimitedLines* out) {
  for (WireReader reader(message); reader.Next() && !out->overflowed();) {
    const std::string path = FieldPath(parent, reader.field());
    const std::string_view bytes = reader.bytes();
    if (reader.type() != WireType::kBytes) {
      out->Add(fmt::format("{}: {}", path, reader.i64()));
    } else if (depth < kFieldDepthMax && !LooksLikeText(bytes) && IsPlainMessage(bytes)) {
      AddProtobufFields(bytes, path, depth + 1, out);
    } else {
      out->AddText(path + ": ", bytes);
    }
  }
}

// Adds the lines of a Kubernetes object in its protobuf envelope. Returns false if it is malformed.
bool AddKubernetesObject(const kube::Envelope& envelope, LimitedLines* out) {
  const auto& [whole, type, object] = envelope;
  if (!IsPlainMessage(whole) || !IsPlainMessage(type) || !IsPlainMessage(object)) {
    return false;
  }
  AddProtobufFields(type, "type", 1, out);
  AddProtobufFields(object, "", 1, out);
  return true;
}

}  // namespace

StatusOr<std::vector<std::string>> ValueLines(std::string_view value) {
  const kube::PlainValue plain(value);
  value = plain.bytes();
  if (plain.encoding() == kube::Encoding::kUnknown && !LooksLikeText(value)) {
    return FailedPrecondition("the value is a Kubernetes object in an unknown encoding");
  }
  if (plain.encoding() == kube::Encoding::kEncrypted) {
    return FailedPrecondition("the Kubernetes API server has encrypted the value");
  }
  LimitedLines out;
  const std::optional<kube::Envelope> envelope = kube::ReadEnvelope(value);
  const bool is_object = envelope && AddKubernetesObject(*envelope, &out);
  if ((value.starts_with('{') || value.starts_with('[')) && Json(value).ok()) {
    AddIndentedJson(value, &out);
  } else if (!is_object && !value.empty()) {
    out.AddText("", value);
  }
  if (out.overflowed()) {
    return FailedPrecondition(fmt::format("the value has more than {} lines", kValueLinesMax));
  }
  return std::move(out.lines);
}

}  // namespace mainstay::cli
