#include "base/common/json_writer.h"

#include <boost/json/serializer.hpp>

#include <array>
#include <utility>

#include "fmt/format.h"

#include "base/common/check.h"
#include "base/common/go_text.h"
#include "base/common/utf8.h"

namespace mainstay {
namespace {

void AppendWithBoostEscapes(std::string_view text, std::string& out) {
  const size_t start = out.size();
  boost::json::serializer serializer;
  serializer.reset(boost::json::string_view(text.data(), text.size()));
  for (std::array<char, 4096> buffer; !serializer.done();) {
    out.append(buffer.data(), serializer.read(buffer.data(), buffer.size()).size());
  }
  if (ValidUtf8(text)) {
    return;
  }
  // Boost.JSON has copied the invalid bytes, which most parsers would reject.
  const std::string quoted = out.substr(start);
  out.resize(start);
  for (std::string_view rest = quoted; !rest.empty();) {
    const Rune rune = DecodeRune(rest);
    out += rune.valid ? rest.substr(0, rune.size) : "\\ufffd";
    rest.remove_prefix(rune.size);
  }
}

void AppendWithFixedEscapes(std::string_view text, bool marshal, std::string& out) {
  constexpr std::string_view kNames = "nrt\\\"bf";
  const std::string_view values = marshal ? "\n\r\t\\\"\b\f" : "\n\r\t\\\"";
  constexpr std::u32string_view kUnsafeInHtml = U"<>&\u2028\u2029";
  out += '"';
  while (!text.empty()) {
    const Rune rune = DecodeRune(text);
    if (const size_t named = values.find(text[0]); named != values.npos) {
      out += {'\\', kNames[named]};
    } else if (!rune.valid || rune.code < 0x20 ||
               (marshal && kUnsafeInHtml.find(rune.code) != kUnsafeInHtml.npos)) {
      out += fmt::format("\\u{:04x}", static_cast<uint32_t>(rune.code));
    } else {
      out += text.substr(0, rune.size);
    }
    text.remove_prefix(rune.size);
  }
  out += '"';
}

}  // namespace

void JsonWriter::AppendString(std::string_view text) {
  if (escapes_ == JsonEscapes::kDefault) {
    AppendWithBoostEscapes(text, out_);
  } else {
    AppendWithFixedEscapes(text, escapes_ == JsonEscapes::kMarshal, out_);
  }
}

void JsonWriter::Separate(bool before_key) {
  if (closers_.empty()) {
    MS_CHECK(out_.empty() && !before_key);
    return;
  }
  const char last = out_.back();
  MS_CHECK(before_key == (closers_.back() == '}' && last != ':'));
  if (last != '{' && last != '[' && last != ':') {
    out_ += ',';
  }
}

JsonWriter& JsonWriter::AddFieldsOf(std::string_view object) {
  MS_CHECK(object.starts_with('{') && object.ends_with('}'));
  if (object.size() > 2) {
    Separate(/*before_key=*/true);
    out_ += object.substr(1, object.size() - 2);
  }
  return *this;
}

JsonWriter& JsonWriter::Key(std::string_view key) {
  Separate(/*before_key=*/true);
  AppendString(key);
  out_ += ':';
  return *this;
}

JsonWriter& JsonWriter::Value(std::string_view text) {
  Separate(/*before_key=*/false);
  AppendString(text);
  return *this;
}

JsonWriter& JsonWriter::Value(RawJson json) {
  Separate(/*before_key=*/false);
  out_ += json.text;
  return *this;
}

JsonWriter& JsonWriter::Value(JsonBytes value) {
  Separate(/*before_key=*/false);
  out_.append("\"").append(ToBase64(value.bytes)).append("\"");
  return *this;
}

JsonWriter& JsonWriter::Value(const std::vector<std::string>& texts) {
  BeginArray();
  for (const std::string& text : texts) {
    Value(text);
  }
  return End();
}

JsonWriter& JsonWriter::Signed(int64_t number) {
  return Value(RawJson{fmt::format_int(number).c_str()});
}

JsonWriter& JsonWriter::Unsigned(uint64_t number) {
  return Value(RawJson{fmt::format_int(number).c_str()});
}

JsonWriter& JsonWriter::Begin(std::string_view opener, char closer) {
  Value(RawJson{opener});
  closers_ += closer;
  return *this;
}

JsonWriter& JsonWriter::End() {
  MS_CHECK(!closers_.empty() && out_.back() != ':');
  out_ += closers_.back();
  closers_.pop_back();
  return *this;
}

JsonWriter& JsonWriter::EndOrNull() {
  if (End().out_.ends_with("[]")) {
    out_.replace(out_.size() - 2, 2, kJsonNull.text);
  }
  return *this;
}

std::string JsonWriter::Finish() {
  while (!closers_.empty()) {
    End();
  }
  return std::exchange(out_, {});
}

JsonWriter JsonObject(JsonEscapes escapes) {
  return std::move(JsonWriter(escapes).BeginObject());
}

JsonWriter JsonArray(JsonEscapes escapes) {
  return std::move(JsonWriter(escapes).BeginArray());
}

}  // namespace mainstay
