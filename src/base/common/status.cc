#include "base/common/status.h"

#include <cerrno>
#include <system_error>

#include "absl/strings/cord.h"
#include "fmt/format.h"

namespace mainstay {
namespace {

constexpr char kCausePayload[] = "cause";
constexpr char kAdvicePayload[] = "advice";
constexpr char kOriginalPayload[] = "original";

absl::StatusCode CodeOfErrno(int errno_value) {
  switch (errno_value) {
    case ENOENT:
      return absl::StatusCode::kNotFound;
    case EEXIST:
      return absl::StatusCode::kAlreadyExists;
    case ENOSPC:
    case EDQUOT:
      return absl::StatusCode::kResourceExhausted;
    default:
      return absl::StatusCode::kInternal;
  }
}

}  // namespace

std::string_view CodeName(absl::StatusCode code) {
  static constexpr std::string_view kNames[] = {
      "OK",       "Canceled",       "Unknown",          "InvalidArgument",   "DeadlineExceeded",
      "NotFound", "AlreadyExists",  "PermissionDenied", "ResourceExhausted", "FailedPrecondition",
      "Aborted",  "OutOfRange",     "Unimplemented",    "Internal",          "Unavailable",
      "DataLoss", "Unauthenticated"};
  const auto i = static_cast<size_t>(code);
  return i < std::size(kNames) ? kNames[i] : "Unknown";
}

Status WithCause(Status status, Cause cause) {
  if (cause == Cause::kNone) {
    status.ErasePayload(kCausePayload);
  } else {
    status.SetPayload(kCausePayload, absl::Cord(ToAbsl(std::string(1, static_cast<char>(cause)))));
  }
  return status;
}

Cause CauseOf(const Status& status) {
  const auto payload = status.GetPayload(kCausePayload);
  return payload ? static_cast<Cause>((*payload)[0]) : Cause::kNone;
}

Cause CauseOfErrno(int errno_value) {
  switch (errno_value) {
    case EMFILE:
    case ENFILE:
    case ENOMEM:
    case ENOBUFS:
    case EAGAIN:
      return Cause::kShortage;
    case EIO:
    case EREMOTEIO:
    case ENODEV:
    case ENXIO:
    case ENODATA:
    case ENOLINK:
    case ESTALE:
    case ETIMEDOUT:
    case ENOTCONN:
      return Cause::kDevice;
    case ENOSPC:
    case EDQUOT:
      return Cause::kDiskFull;
    case EROFS:
      return Cause::kReadOnly;
    case EACCES:
    case EPERM:
      return Cause::kAccessDenied;
    case EBUSY:
    case ETXTBSY:
      return Cause::kBusy;
    default:
      return Cause::kNone;
  }
}

Status WithAdvice(Status status, std::string_view advice) {
  status.SetPayload(kAdvicePayload, absl::Cord(ToAbsl(advice)));
  return status;
}

std::string AdviceOf(const Status& status) {
  return std::string(status.GetPayload(kAdvicePayload).value_or(absl::Cord()));
}

Status Annotate(const Status& status, std::string_view before, std::string_view after) {
  return Annotate(status.code(), status, before, after);
}

Status Annotate(absl::StatusCode code,
                const Status& status,
                std::string_view before,
                std::string_view after) {
  Status out(code, fmt::format("{}{}{}", before, Message(status), after));
  status.ForEachPayload(
      [&out](absl::string_view name, const absl::Cord& value) { out.SetPayload(name, value); });
  out.SetPayload(kOriginalPayload, absl::Cord(ToAbsl(OriginalMessage(status))));
  return out;
}

std::string OriginalMessage(const Status& status) {
  const auto payload = status.GetPayload(kOriginalPayload);
  return payload ? std::string(*payload) : std::string(Message(status));
}

Status ErrnoStatus(std::string_view what, int errno_value) {
  return WithCause({CodeOfErrno(errno_value),
                    fmt::format("{}: {}", what, std::generic_category().message(errno_value))},
                   CauseOfErrno(errno_value));
}

}  // namespace mainstay
