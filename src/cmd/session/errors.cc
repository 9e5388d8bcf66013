// Implements ErrorText(), which formats errors in the same way as etcd's Go client.
#include <optional>

#include "base/common/error.h"
#include "base/common/error_table.h"
#include "base/common/status.h"
#include "cmd/session/diagnosis.h"
#include "cmd/session/session.h"

namespace mainstay::cmd {
namespace {

// Returns true if etcd's Go client recognizes `text` (see etcd's api/v3rpc/rpctypes). It prints such
// errors without the prefix "rpc error: code = ...".
bool GoClientKnows(std::string_view text) {
  const std::optional<Error> error = ErrorFromText(text);
  if (!error || text != mainstay::ErrorText(*error) || !text.starts_with(kEtcdServerPrefix)) {
    return false;
  }
  switch (*error) {
    case Error::kInvalidClientApiVersion:
    case Error::kPermissionNotGiven:
    case Error::kCanceled:
    case Error::kDeadlineExceeded:
    case Error::kLeaderTransferTimeout:
    case Error::kUnknownMethod:
      return false;
    default:
      return true;
  }
}

// Returns ": " followed by the detail that the server attached to the error, or an empty string if
// there is no detail.
std::string DetailOf(const absl::Status& status) {
  const auto detail = status.GetPayload(kErrorDetailKey);
  return detail ? ": " + std::string(*detail) : "";
}

}  // namespace

std::string ErrorText(const absl::Status& status) {
  NoteShownError(status);
  const std::string text(Message(status));
  if (GoClientKnows(text)) {
    return text + DetailOf(status);
  }
  if (text.starts_with("etcdclient: ")) {
    return text;  // The error comes from the client library, so it has no gRPC status code.
  }
  if (status.code() == absl::StatusCode::kDeadlineExceeded) {
    return "context deadline exceeded";
  }
  if (status.code() == absl::StatusCode::kCancelled) {
    return "context canceled";
  }
  return RpcErrorText(status) + DetailOf(status);
}

}  // namespace mainstay::cmd
