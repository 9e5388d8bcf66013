// UTF-8 validation and encoding, by utfcpp.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>

namespace mainstay {

// Length of the valid sequence at the head of `text`, which is not empty; 0 if there is none.
size_t Utf8Length(std::string_view text);
bool ValidUtf8(std::string_view text);
void AppendUtf8(std::string* out, uint32_t point);

}  // namespace mainstay
