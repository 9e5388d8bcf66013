#include "base/common/utf8.h"

#include <utf8.h>

#include <iterator>

namespace mainstay {

size_t Utf8Length(std::string_view text) {
  // Try prefixes of 1 to 4 bytes. The shortest prefix that is valid UTF-8 is exactly the first
  // character.
  for (size_t length = 1; length <= 4 && length <= text.size(); ++length) {
    if (ValidUtf8(text.substr(0, length))) {
      return length;
    }
  }
  return 0;
}

bool ValidUtf8(std::string_view text) {
  return utf8::is_valid(text.begin(), text.end());
}

std::string ReplaceInvalidUtf8(std::string_view text) {
  std::string out;
  utf8::unchecked::replace_invalid(text.begin(), text.end(), std::back_inserter(out));
  return out;
}

void AppendUtf8(std::string* out, uint32_t point) {
  utf8::unchecked::append(point, std::back_inserter(*out));
}

}  // namespace mainstay
