// Parses and formats text the way Go's standard library does, so that Mainstay's flags, output and
// error messages match etcd's. It covers quoted strings, numbers, durations, base64 and byte sizes.
//
// Threads     All functions are thread-safe.
#pragma once

#include <chrono>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

namespace mainstay {

// A decoded UTF-8 character: its code point and its length in bytes.
struct Rune {
  char32_t code;
  size_t size;
  bool valid;
};
// Decodes the first character of `s`. If `s` does not start with valid UTF-8, returns U+FFFD with
// size 1 and valid = false. REQUIRES: `s` is not empty.
Rune DecodeRune(std::string_view s);

// Returns `s` in double quotes with escapes, like Go's strconv.Quote and the %q format verb.
std::string GoQuote(std::string_view s);
// Like GoQuote(), but without the quotes. Control characters in `s` then cannot affect a terminal.
std::string EscapedText(std::string_view s);
// Decodes a string in double quotes or backquotes, like Go's strconv.Unquote. Returns nullopt if
// the syntax is invalid.
std::optional<std::string> GoUnquote(std::string_view quoted);
// Returns each byte as a \x escape, for example `\x61\x62`. This is the format of etcdctl's --hex.
std::string HexEscaped(std::string_view bytes);

// The result of parsing: a value, or the error text that Go would give, such as `strconv.ParseInt:
// parsing "x": invalid syntax`.
template <class T>
struct Parsed {
  T value{};
  std::string error;
  bool ok() const { return error.empty(); }
};
// These functions mirror Go's strconv.ParseInt, ParseUint and ParseBool, and time.ParseDuration. If
// `base` is 0, as for command-line flags, a prefix (0x, 0o, 0b or 0) selects the base. Underscores
// between digits are then allowed too.
Parsed<int64_t> GoParseInt(std::string_view text, int base);
Parsed<uint64_t> GoParseUint(std::string_view text, int base);
Parsed<bool> GoParseBool(std::string_view text);
Parsed<std::chrono::nanoseconds> GoParseDuration(std::string_view text);

// Selects between Go's base64.StdEncoding and base64.RawURLEncoding.
enum class Base64Form : uint8_t { kStandardPadded, kUrlBare };
std::string ToBase64(std::string_view bytes, Base64Form form = Base64Form::kStandardPadded);
// Decodes base64, ignoring line breaks. Returns nullopt if `text` is not valid in the given form.
std::optional<std::string> FromBase64(std::string_view text,
                                      Base64Form form = Base64Form::kStandardPadded);

// Formats a size in decimal units, such as "98 kB" or "2.1 GB". Values below 10 get one decimal
// place.
std::string HumanBytes(uint64_t bytes);

}  // namespace mainstay
