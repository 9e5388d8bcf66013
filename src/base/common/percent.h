// Decodes percent-encoding, which URLs and gRPC's error messages use.
#pragma once

#include <string>
#include <string_view>

namespace mainstay {

// Replaces each "%XX" in `text` with its byte. Keeps a '%' that no two hex digits follow.
std::string PercentDecoded(std::string_view text);

}  // namespace mainstay
