// UTF-8 validation and encoding, implemented with the utfcpp library.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>

namespace mainstay {

// Returns the length in bytes of the first character of `text`, or 0 if `text` does not start with
// valid UTF-8. REQUIRES: `text` is not empty.
size_t Utf8Length(std::string_view text);
bool ValidUtf8(std::string_view text);
// Returns `text` with U+FFFD in place of each invalid sequence.
std::string ReplaceInvalidUtf8(std::string_view text);
// Appends the UTF-8 encoding of the Unicode code point `point`.
void AppendUtf8(std::string* out, uint32_t point);

}  // namespace mainstay
