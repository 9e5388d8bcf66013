#include "base/common/secrets.h"

#include <algorithm>

namespace mainstay {

std::string HideUrlCredentials(std::string_view text) {
  std::string out;
  // Examine one word at a time. Credentials contain none of the characters that end a word.
  while (!text.empty()) {
    const size_t word_end = std::min(text.find_first_of("/\" \t\n"), text.size());
    const size_t at = text.substr(0, word_end).rfind('@');
    const bool has_credentials =
        at != std::string_view::npos &&
        (out.ends_with("://") || text.substr(0, at).find(':') != text.npos);
    const size_t kept_from = has_credentials ? at : 0;
    out += has_credentials ? kHiddenSecret : "";
    out += text.substr(kept_from, word_end + 1 - kept_from);
    text.remove_prefix(std::min(word_end + 1, text.size()));
  }
  return out;
}

}  // namespace mainstay
