// Helpers for absl::Status, which reports external failures such as disk errors, network errors and
// invalid input. Errors that are returned to API clients use Error (error.h) instead.
//
// Debian builds Abseil with its own string_view type, so these helpers also convert to and from
// std::string_view.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "absl/status/status.h"
#include "absl/status/statusor.h"

namespace mainstay {

using absl::Status;
using absl::StatusOr;

inline absl::string_view ToAbsl(std::string_view s) {
  return {s.data(), s.size()};
}
inline std::string_view FromAbsl(absl::string_view s) {
  return {s.data(), s.size()};
}

inline Status DataLoss(std::string_view text) {
  return absl::DataLossError(ToAbsl(text));
}
inline Status Internal(std::string_view text) {
  return absl::InternalError(ToAbsl(text));
}
inline Status InvalidArgument(std::string_view text) {
  return absl::InvalidArgumentError(ToAbsl(text));
}
inline Status NotFound(std::string_view text) {
  return absl::NotFoundError(ToAbsl(text));
}
inline Status Unavailable(std::string_view text) {
  return absl::UnavailableError(ToAbsl(text));
}
inline Status FailedPrecondition(std::string_view text) {
  return absl::FailedPreconditionError(ToAbsl(text));
}
inline Status ResourceExhausted(std::string_view text) {
  return absl::ResourceExhaustedError(ToAbsl(text));
}
inline std::string_view Message(const Status& s) {
  return FromAbsl(s.message());
}

// Returns the name of a gRPC status code as Go spells it, such as "Canceled" or "InvalidArgument".
std::string_view CodeName(absl::StatusCode code);

// Why an operation failed, for callers that need more than the status code. Never search a message
// instead, because messages contain paths and other text that users choose.
enum class Cause : uint8_t {
  kNone,
  // The process or the machine ran out of file descriptors or memory. This says nothing about a
  // file's content, so the caller must not treat the file as damaged.
  kShortage,
  kDevice,  // A device or a network file system failed (EIO, ESTALE and similar).
  kDiskFull,
  kReadOnly,
  kAccessDenied,
  kBusy,
  // Failures to listen on an address.
  kAddressInUse,
  kAddressNotLocal,
  kAddressDenied,
  kCannotListen,  // Any other reason.
  // Refusals within a cluster.
  kMemberRemoved,
  kOtherLineage,
  kDiscoveryFull,
};

// Returns `status` with `cause` attached. An OK status stays OK.
Status WithCause(Status status, Cause cause);
// Returns the cause that is attached to `status`, or kNone.
Cause CauseOf(const Status& status);
// Returns the cause for which the errno value of a file operation stands, or kNone.
Cause CauseOfErrno(int errno_value);

// Returns `status` with the operator's next step attached. The advice is not part of the message,
// because scripts wait for etcd's exact messages in the log.
Status WithAdvice(Status status, std::string_view advice);
// Returns the advice that is attached to `status`, or an empty string.
std::string AdviceOf(const Status& status);

// Returns `status` with `before` and `after` around its message. Keeps the code and everything that
// is attached, which a new Status with the same message would lose. An OK status stays OK.
Status Annotate(const Status& status, std::string_view before, std::string_view after = {});
// Like the function above, but the result always has the status code `code`.
Status Annotate(absl::StatusCode code,
                const Status& status,
                std::string_view before = {},
                std::string_view after = {});
// Returns the message that `status` had before the first Annotate().
std::string OriginalMessage(const Status& status);

// Returns a Status for a failed system call, with a message such as "open /x: Permission denied".
// ENOENT becomes NotFound, EEXIST becomes AlreadyExists, and ENOSPC and EDQUOT become
// ResourceExhausted. All other errors become Internal. The cause is CauseOfErrno(errno_value).
Status ErrnoStatus(std::string_view what, int errno_value);

}  // namespace mainstay

#define MS_STATUS_CONCAT_INNER(a, b) a##b
#define MS_STATUS_CONCAT(a, b) MS_STATUS_CONCAT_INNER(a, b)

// Evaluates a Status, and returns it from the enclosing function if it is an error.
#define MS_RETURN_IF_ERROR(expr)           \
  do {                                     \
    ::mainstay::Status ms_status = (expr); \
    if (!ms_status.ok()) [[unlikely]] {    \
      return ms_status;                    \
    }                                      \
  } while (false)

// Evaluates a StatusOr. Assigns its value to `lhs`, or returns its error from the enclosing
// function.
#define MS_ASSIGN_OR_RETURN(lhs, expr) \
  MS_ASSIGN_OR_RETURN_INNER(MS_STATUS_CONCAT(ms_or_, __LINE__), lhs, expr)
// NOLINTBEGIN(bugprone-macro-parentheses): `tmp` and `lhs` are used in declarations.
#define MS_ASSIGN_OR_RETURN_INNER(tmp, lhs, expr) \
  auto tmp = (expr);                              \
  if (!tmp.ok()) [[unlikely]] {                   \
    return std::move(tmp).status();               \
  }                                               \
  lhs = std::move(tmp).value()
// NOLINTEND(bugprone-macro-parentheses)
