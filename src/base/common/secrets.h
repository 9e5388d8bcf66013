// Removes credentials from text that leaves a member or goes into a support bundle.
//
// Threads     The function is thread-safe.
#pragma once

#include <string>
#include <string_view>

namespace mainstay {

// The text that stands in for a secret.
inline constexpr char kHiddenSecret[] = "(hidden)";

// Returns `text` with the credentials of every URL or address in it replaced by kHiddenSecret. It
// recognizes the forms "scheme://anything@host" and "user:password@host". Valid JSON stays valid.
std::string HideUrlCredentials(std::string_view text);

}  // namespace mainstay
