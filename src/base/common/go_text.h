// Text as Go's standard library reads and writes it, since etcd and its tools are Go
// programs: quoted strings, numbers and their error texts, durations, JSON, base64, sizes.
//
// Threads  Any; all functions are pure.
#pragma once

#include <chrono>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

namespace mainstay {

// Length in bytes of the UTF-8 sequence at the start of `s`, and its code point; length 1 and
// U+FFFD with valid = false where the bytes are no UTF-8. REQUIRES: s is not empty.
struct Rune {
  char32_t code;
  size_t size;
  bool valid;
};
Rune DecodeRune(std::string_view s);

// strconv.Quote, that is %q.
std::string GoQuote(std::string_view s);
// Reverses it, for "…" and `…`; nullopt where Go says "invalid syntax".
std::optional<std::string> GoUnquote(std::string_view quoted);
enum class JsonEscapes : uint8_t {
  kMinimal,  // only what JSON requires, as in etcd's log
  kMarshal,  // as encoding/json, which also escapes <, >, &, U+2028 and U+2029
};
// Appends `s` as a JSON string with quotes. Each byte that is not UTF-8 becomes U+FFFD.
void AppendJsonString(std::string* out,
                      std::string_view s,
                      JsonEscapes escapes = JsonEscapes::kMinimal);
// A JSON string with quotes, as encoding/json writes it.
std::string JsonString(std::string_view s);
// "\x61\x62", as --hex prints keys and values.
std::string HexEscaped(std::string_view bytes);

// A parsed value, or Go's error text: `strconv.ParseInt: parsing "x": invalid syntax`.
template <class T>
struct Parsed {
  T value{};
  std::string error;
  bool ok() const { return error.empty(); }
};
// Base 0 is what flags use: it allows the prefixes 0x, 0o, 0b and 0, and underscores.
Parsed<int64_t> GoParseInt(std::string_view text, int base);
Parsed<uint64_t> GoParseUint(std::string_view text, int base);
Parsed<bool> GoParseBool(std::string_view text);
Parsed<std::chrono::nanoseconds> GoParseDuration(std::string_view text);

// Go's base64.StdEncoding and base64.RawURLEncoding.
enum class Base64Form : uint8_t { kStandardPadded, kUrlBare };
std::string ToBase64(std::string_view bytes, Base64Form form = Base64Form::kStandardPadded);
// Skips line ends. Nullopt if the text is not in exactly that form.
std::optional<std::string> FromBase64(std::string_view text,
                                      Base64Form form = Base64Form::kStandardPadded);

// "98 kB", "2.1 GB": base 1000, one decimal below 10.
std::string HumanBytes(uint64_t bytes);

}  // namespace mainstay
