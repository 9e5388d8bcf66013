#include "base/common/percent.h"

#include <cstdint>
#include <optional>

#include "base/common/text.h"

namespace mainstay {

std::string PercentDecoded(std::string_view text) {
  std::string out;
  for (size_t i = 0; i < text.size(); ++i) {
    const std::optional<uint8_t> byte = text[i] == '%' && i + 2 < text.size()
                                            ? ToInteger<uint8_t>(text.substr(i + 1, 2), 16)
                                            : std::nullopt;
    out += byte ? static_cast<char>(*byte) : text[i];
    i += byte ? 2 : 0;
  }
  return out;
}

}  // namespace mainstay
