#include "api/http/json_scan.h"

#include "fmt/format.h"

#include "base/common/go_text.h"
#include "base/common/utf8.h"

namespace mainstay::http {
namespace {

bool IsSpace(char c) {
  return c == ' ' || c == '\t' || c == '\n' || c == '\r';
}
bool IsHex(char c) {
  return IsDigit(c) || (c >= 'a' && c <= 'f') || (c >= 'A' && c <= 'F');
}

// Returns `c` in single quotes, escaped as in Go's error messages. The byte is treated as a Latin-1
// character.
std::string QuotedByte(char c) {
  if (c == '\'' || c == '"') {
    return c == '"' ? R"('"')" : R"('\'')";
  }
  std::string character;
  AppendUtf8(&character, static_cast<unsigned char>(c));
  std::string quoted = GoQuote(character);
  quoted.front() = quoted.back() = '\'';
  return quoted;
}

bool IsPlain(char c) {
  const auto byte = static_cast<unsigned char>(c);
  return byte >= ' ' && byte < 0x80 && c != '"' && c != '\\';
}

}  // namespace

size_t PlainStringBytes(std::string_view text) {
  // The loop over a block has no early exit and no bounds check, so that the compiler vectorizes it.
  constexpr size_t kBlockBytes = 32;
  size_t at = 0;
  for (; at + kBlockBytes <= text.size(); at += kBlockBytes) {
    uint8_t plain = 0;
    const char* const block = text.data() + at;
    for (size_t i = 0; i < kBlockBytes; ++i) {
      plain = static_cast<uint8_t>(plain + (IsPlain(block[i]) ? 1 : 0));
    }
    if (plain != kBlockBytes) {
      break;
    }
  }
  while (at < text.size() && IsPlain(text[at])) {
    ++at;
  }
  return at;
}

JsonScanner::Step JsonScanner::Continue(State state) {
  state_ = state;
  return Step::kContinue;
}

JsonScanner::Step JsonScanner::Error(char c, std::string_view context) {
  error_ = fmt::format("invalid character {} {}", QuotedByte(c), context);
  return Step::kError;
}

JsonScanner::Step JsonScanner::Open(char c, char place, State state) {
  if (open_.size() == kJsonDepthMax) {
    return Error(c, "exceeded max depth");
  }
  open_.push_back(place);
  return Continue(state);
}

JsonScanner::Step JsonScanner::Close() {
  open_.pop_back();
  state_ = open_.empty() ? State::kValue : State::kAfter;
  return open_.empty() ? Step::kEndAfter : Step::kContinue;
}

JsonScanner::Step JsonScanner::Scan(char c) {
  if (!error_.empty()) {
    return Step::kError;
  }
  switch (state_) {
    case State::kFirstItem:
      return c == ']' ? Close() : ScanValue(c);
    case State::kValue:
      return ScanValue(c);
    case State::kFirstKey:
      return c == '}' ? Close() : ScanKey(c);
    case State::kKey:
      return ScanKey(c);
    case State::kString:
    case State::kEscape:
    case State::kHex:
      return ScanString(c);
    case State::kLiteral:
      if (c != literal_[literal_at_]) {
        return Error(
            c, fmt::format("in literal {} (expecting '{}')", literal_, literal_[literal_at_]));
      }
      return Continue(++literal_at_ == literal_.size() ? State::kAfter : State::kLiteral);
    case State::kAfter:
      return ScanAfter(c);
    default:
      return ScanNumber(c);
  }
}

JsonScanner::Step JsonScanner::ScanValue(char c) {
  if (IsSpace(c)) {
    return Step::kContinue;
  }
  if (IsDigit(c)) {
    return Continue(c == '0' ? State::kZero : State::kDigits);
  }
  switch (c) {
    case '{':
      return Open(c, 'k', State::kFirstKey);
    case '[':
      return Open(c, 'i', State::kFirstItem);
    case '"':
      return Continue(State::kString);
    case '-':
      return Continue(State::kMinus);
    case 't':
    case 'f':
    case 'n':
      literal_ = c == 't' ? "true" : c == 'f' ? "false" : "null";
      literal_at_ = 1;
      return Continue(State::kLiteral);
    default:
      return Error(c, "looking for beginning of value");
  }
}

JsonScanner::Step JsonScanner::ScanKey(char c) {
  if (IsSpace(c)) {
    return Step::kContinue;
  }
  return c == '"' ? Continue(State::kString)
                  : Error(c, "looking for beginning of object key string");
}

JsonScanner::Step JsonScanner::ScanString(char c) {
  if (state_ == State::kEscape) {
    if (c == 'u') {
      hex_left_ = 4;
      return Continue(State::kHex);
    }
    return std::string_view("bfnrt\\/\"").find(c) != std::string_view::npos
               ? Continue(State::kString)
               : Error(c, "in string escape code");
  }
  if (state_ == State::kHex) {
    return !IsHex(c) ? Error(c, "in \\u hexadecimal character escape")
                     : Continue(--hex_left_ == 0 ? State::kString : State::kHex);
  }
  if (c == '"') {
    return Continue(State::kAfter);
  }
  if (static_cast<unsigned char>(c) < ' ') {
    return Error(c, "in string literal");
  }
  return Continue(c == '\\' ? State::kEscape : State::kString);
}

JsonScanner::Step JsonScanner::ScanNumber(char c) {
  const bool exponent = c == 'e' || c == 'E';
  switch (state_) {
    case State::kMinus:
      return !IsDigit(c) ? Error(c, "in numeric literal")
                         : Continue(c == '0' ? State::kZero : State::kDigits);
    case State::kDigits:
      if (IsDigit(c)) {
        return Step::kContinue;
      }
      [[fallthrough]];
    case State::kZero:
      return c == '.'   ? Continue(State::kPoint)
             : exponent ? Continue(State::kExponent)
                        : ScanAfter(c);
    case State::kPoint:
      return IsDigit(c) ? Continue(State::kFraction)
                        : Error(c, "after decimal point in numeric literal");
    case State::kFraction:
      return IsDigit(c) ? Step::kContinue : exponent ? Continue(State::kExponent) : ScanAfter(c);
    case State::kExponent:
      if (c == '+' || c == '-') {
        return Continue(State::kExponentSign);
      }
      [[fallthrough]];
    case State::kExponentSign:
      return IsDigit(c) ? Continue(State::kExponentDigits)
                        : Error(c, "in exponent of numeric literal");
    default:
      return IsDigit(c) ? Step::kContinue : ScanAfter(c);
  }
}

JsonScanner::Step JsonScanner::ScanAfter(char c) {
  if (open_.empty()) {
    state_ = State::kValue;
    return Step::kEndBefore;
  }
  if (IsSpace(c)) {
    return Continue(State::kAfter);
  }
  char& place = open_.back();
  switch (place) {
    case 'k':
      if (c != ':') {
        return Error(c, "after object key");
      }
      place = 'v';
      return Continue(State::kValue);
    case 'v':
      if (c == ',') {
        place = 'k';
        return Continue(State::kKey);
      }
      return c == '}' ? Close() : Error(c, "after object key:value pair");
    default:
      return c == ','   ? Continue(State::kValue)
             : c == ']' ? Close()
                        : Error(c, "after array element");
  }
}

std::string DocumentSplitter::Cut() {
  std::string document = text_.substr(start_, at_ - start_);
  start_ = at_;
  Compact();
  return document;
}

std::optional<std::string> DocumentSplitter::Next() {
  for (; at_ < text_.size() && error().empty(); ++at_) {
    if (at_ == start_ && IsSpace(text_[at_])) {
      start_ = at_ + 1;
      continue;
    }
    switch (scanner_.Scan(text_[at_])) {
      case JsonScanner::Step::kContinue:
        at_ += scanner_.SkippableBytes(std::string_view(text_).substr(at_ + 1));
        break;
      case JsonScanner::Step::kError:
        return std::nullopt;
      case JsonScanner::Step::kEndAfter:
        ++at_;
        [[fallthrough]];
      case JsonScanner::Step::kEndBefore:
        return Cut();
    }
  }
  Compact();
  return std::nullopt;
}

std::optional<std::string> DocumentSplitter::End() {
  if (!pending() || !error().empty() || scanner_.Scan(' ') != JsonScanner::Step::kEndBefore) {
    return std::nullopt;
  }
  return Cut();
}

// Removes the consumed input from the start of the buffer, but only once that input fills more than
// half of the buffer. Moving the remaining bytes after every document would take quadratic time.
void DocumentSplitter::Compact() {
  if (start_ > text_.size() / 2) {
    // Copy the rest into a new string instead of erasing in place. That frees the large buffer that
    // an earlier document may have needed.
    text_.substr(start_).swap(text_);
    at_ -= start_;
    start_ = 0;
  }
}

bool DocumentSplitter::pending() const {
  return text_.find_first_not_of(" \t\n\r", start_) != std::string::npos;
}

}  // namespace mainstay::http
