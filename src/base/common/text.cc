#include "base/common/text.h"

#include "absl/strings/ascii.h"
#include "absl/strings/str_join.h"
#include "absl/strings/str_split.h"

#include "base/common/status.h"

namespace mainstay {

std::vector<std::string> Split(std::string_view text, char separator) {
  // Pass "" for an empty `text`, so that the result is always one empty part. For a string_view
  // whose data() is null, absl::StrSplit() would return no parts.
  return absl::StrSplit(text.empty() ? "" : ToAbsl(text), separator);
}

std::string_view Trim(std::string_view text) {
  return FromAbsl(absl::StripAsciiWhitespace(ToAbsl(text)));
}

std::string Join(const std::vector<std::string>& parts, std::string_view separator) {
  return absl::StrJoin(parts, ToAbsl(separator));
}

}  // namespace mainstay
