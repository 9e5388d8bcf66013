// Base 64, as Go's encodings read and write it: with padding for passwords in requests, without and
// for URLs in JSON web tokens.
//
// Threads  Pure functions; any.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

namespace mainstay::auth {

enum class Alphabet : uint8_t { kStandardPadded, kUrlBare };

std::string ToBase64(std::string_view bytes, Alphabet alphabet);
// Nullopt for anything else. Line ends are skipped.
std::optional<std::string> FromBase64(std::string_view text, Alphabet alphabet);

}  // namespace mainstay::auth
