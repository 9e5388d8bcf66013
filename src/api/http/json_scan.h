// The grammar of JSON, byte by byte: where a document ends, and what is wrong with it in the words
// of Go's encoding/json.
//
// Threads  Pure; any.
// Limits   Nesting kJsonDepthMax; a document's bytes are the caller's to bound (too_long()).
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

namespace mainstay::http {

inline constexpr size_t kJsonDepthMax = 10'000;

inline bool IsDigit(char c) {
  return c >= '0' && c <= '9';
}

class JsonScanner {
 public:
  enum class Step : uint8_t {
    kContinue,
    kEndBefore,  // the document ended before this byte: a number, a literal, a string
    kEndAfter,   // with this byte: an object, an array
    kError,
  };
  Step Scan(char c);
  // Of kError; for good.
  const std::string& error() const { return error_; }

 private:
  enum class State : uint8_t {
    kValue,
    kFirstItem,  // or the array's end
    kKey,
    kFirstKey,  // or the object's end
    kString,
    kEscape,
    kHex,
    kMinus,
    kZero,
    kDigits,
    kPoint,
    kFraction,
    kExponent,
    kExponentSign,
    kExponentDigits,
    kLiteral,
    kAfter,  // a key or a value
  };
  Step Continue(State state);
  Step Error(char c, std::string_view context);
  Step Open(char c, char place, State state);
  Step Close();
  Step ScanValue(char c);
  Step ScanKey(char c);
  Step ScanString(char c);
  Step ScanNumber(char c);
  Step ScanAfter(char c);

  State state_ = State::kValue;
  // Where we are in each open object and array: 'k' in a key, 'v' in its value, 'i' in an item.
  std::string open_;
  std::string_view literal_;
  size_t literal_at_ = 0;
  int hex_left_ = 0;
  std::string error_;
};

// Cuts JSON documents out of a body that comes in pieces, one after the other, as Go's decoder
// does.
class DocumentSplitter {
 public:
  explicit DocumentSplitter(size_t bytes_max) : bytes_max_(bytes_max) {}
  void Add(std::string_view bytes) { text_.append(bytes); }
  // The next whole document without the white space around it; nullopt if none is complete yet, or
  // after an error.
  std::optional<std::string> Next();
  // After the last bytes: a document that only the end ends.
  std::optional<std::string> End();
  // Empty, or what is wrong with the bytes after the last document: nothing comes any more.
  const std::string& error() const { return scanner_.error(); }
  // True if something that is no white space waits for its end.
  bool pending() const;
  size_t held_bytes() const { return text_.capacity(); }
  // True if the document that waits is longer than allowed.
  bool too_long() const { return text_.size() - start_ > bytes_max_; }

 private:
  std::string Cut();
  void Compact();
  const size_t bytes_max_;
  JsonScanner scanner_;
  std::string text_;
  size_t start_ = 0;  // of the document
  size_t at_ = 0;     // scanned up to here
};

}  // namespace mainstay::http
