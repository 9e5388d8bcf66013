// JsonWriter writes a JSON document. The output has no white space, and fields appear in the
// order in which they were added.
//
//   JsonObject().Add("revision", 7).AddIfSet("hash", 0).Finish()             {"revision":7}
//   JsonObject().Key("ids").BeginArray().Value(1).Value(2).End().Finish()    {"ids":[1,2]}
//
// Invariants  I1 Strings are written as valid UTF-8. Each invalid byte becomes \ufffd.
// Threads     A writer is not thread-safe.
// Errors      A value without a key in an object, or a key anywhere else, fails an MS_CHECK.
// Limits      The writer appends to one string and builds no tree.
#pragma once

#include <concepts>
#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

namespace mainstay {

// Selects how strings are escaped. A document whose exact bytes matter must not use kDefault, because
// another version of Boost could choose other escapes.
enum class JsonEscapes : uint8_t {
  kDefault,  // Boost.JSON escapes the strings.
  kMarshal,  // Like Go's json.Marshal, which also escapes <, >, &, U+2028 and U+2029.
  kMinimal,  // Escapes only what JSON requires, and writes \b and \f as \u0008 and \u000c.
};

// One valid JSON value, which is written unchanged.
struct RawJson {
  std::string_view text;
};
inline constexpr RawJson kJsonNull{"null"};

// Bytes that are written as a string in padded base64.
struct JsonBytes {
  std::string_view bytes;
};

// Every method but Finish() returns the writer, so that calls can be chained.
class JsonWriter {
 public:
  explicit JsonWriter(JsonEscapes escapes = JsonEscapes::kDefault) : escapes_(escapes) {}

  // Adds a field to the open object.
  template <class T>
  JsonWriter& Add(std::string_view key, const T& value) {
    return Key(key).Value(value);
  }
  // Like Add(), but omits a value that is zero, false or empty, as Go's `omitempty` does.
  template <class T>
  JsonWriter& AddIfSet(std::string_view key, const T& value) {
    return value == T{} ? *this : Add(key, value);
  }
  // Adds the fields of `object`, which is a result of Finish(), to the open object.
  JsonWriter& AddFieldsOf(std::string_view object);
  // Begins a field of the open object. A value, an object or an array must follow.
  JsonWriter& Key(std::string_view key);

  // These write the value of a field, the next element of the open array, or the whole document.
  JsonWriter& Value(std::string_view text);
  JsonWriter& Value(RawJson json);
  JsonWriter& Value(JsonBytes value);
  template <std::integral T>
  JsonWriter& Value(T value) {
    if constexpr (std::same_as<T, bool>) {
      return Value(RawJson{value ? "true" : "false"});
    } else if constexpr (std::signed_integral<T>) {
      return Signed(value);
    } else {
      return Unsigned(value);
    }
  }
  JsonWriter& Value(const std::vector<std::string>& texts);
  JsonWriter& BeginObject() { return Begin("{", '}'); }
  JsonWriter& BeginArray() { return Begin("[", ']'); }

  // Closes the innermost open object or array.
  JsonWriter& End();
  // Like End(), but an empty array becomes null, as a nil slice does in Go.
  JsonWriter& EndOrNull();
  // Closes all open objects and arrays, and returns the document. The writer is then empty.
  std::string Finish();

 private:
  JsonWriter& Signed(int64_t number);
  JsonWriter& Unsigned(uint64_t number);
  JsonWriter& Begin(std::string_view opener, char closer);
  // Checks that a key or a value may follow, and writes a comma if one is needed.
  void Separate(bool before_key);
  void AppendString(std::string_view text);

  JsonEscapes escapes_;
  std::string out_;
  std::string closers_;  // The closing bracket of each open object or array, outermost first.
};

// These return a writer in which an object or an array is open.
JsonWriter JsonObject(JsonEscapes escapes = JsonEscapes::kDefault);
JsonWriter JsonArray(JsonEscapes escapes = JsonEscapes::kDefault);

}  // namespace mainstay
