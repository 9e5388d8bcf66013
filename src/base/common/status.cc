#include "base/common/status.h"

#include <cerrno>
#include <system_error>

namespace mainstay {

std::string_view CodeName(absl::StatusCode code) {
  static constexpr std::string_view kNames[] = {
      "OK",       "Canceled",       "Unknown",          "InvalidArgument",   "DeadlineExceeded",
      "NotFound", "AlreadyExists",  "PermissionDenied", "ResourceExhausted", "FailedPrecondition",
      "Aborted",  "OutOfRange",     "Unimplemented",    "Internal",          "Unavailable",
      "DataLoss", "Unauthenticated"};
  const auto i = static_cast<size_t>(code);
  return i < std::size(kNames) ? kNames[i] : "Unknown";
}

Status ErrnoStatus(std::string_view what, int errno_value) {
  std::string text(what);
  text += ": ";
  text += std::generic_category().message(errno_value);
  switch (errno_value) {
    case ENOENT:
      return NotFound(text);
    case EEXIST:
      return absl::AlreadyExistsError(ToAbsl(text));
    case ENOSPC:
    case EDQUOT:
      return ResourceExhausted(text);
    default:
      return Internal(text);
  }
}

}  // namespace mainstay
