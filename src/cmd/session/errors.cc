// Implements ErrorText(), which formats errors in the same way as etcd's Go client.
#include <fmt/format.h>

#include <algorithm>
#include <array>

#include "base/common/error.h"
#include "base/common/status.h"
#include "cmd/session/diagnosis.h"
#include "cmd/session/session.h"

namespace mainstay::cli {
namespace {

// The server errors that etcd's Go client recognizes (see etcd's api/v3rpc/rpctypes). It prints
// them without the "rpc error: code = ..." prefix. The list must stay sorted for binary search.
constexpr auto kKnownTexts = std::to_array<std::string_view>({
    "etcdserver: Peer URLs already exists",
    "etcdserver: authentication failed, invalid user ID or password",
    "etcdserver: authentication is not enabled",
    "etcdserver: bad leader transferee",
    "etcdserver: can only promote a learner member",
    "etcdserver: can only promote a learner member which is in sync with leader",
    "etcdserver: cluster ID mismatch",
    "etcdserver: cluster has a downgrade job in progress",
    "etcdserver: cluster version not found during downgrade",
    "etcdserver: corrupt cluster",
    "etcdserver: duplicate key given in txn request",
    "etcdserver: given member URLs are invalid",
    "etcdserver: invalid auth management",
    "etcdserver: invalid auth token",
    "etcdserver: invalid downgrade target version",
    "etcdserver: invalid sort option",
    "etcdserver: key is not provided",
    "etcdserver: key not found",
    "etcdserver: leader changed",
    "etcdserver: lease already exists",
    "etcdserver: lease is provided",
    "etcdserver: member ID already exist",
    "etcdserver: member not found",
    "etcdserver: mvcc: database space exceeded",
    "etcdserver: mvcc: required revision has been compacted",
    "etcdserver: mvcc: required revision is a future revision",
    "etcdserver: no inflight downgrade job",
    "etcdserver: no leader",
    "etcdserver: not capable",
    "etcdserver: not leader",
    "etcdserver: permission denied",
    "etcdserver: permission is not granted to the role",
    "etcdserver: re-configuration failed due to not enough started members",
    "etcdserver: request is too large",
    "etcdserver: request timed out",
    "etcdserver: request timed out, possibly due to connection lost",
    "etcdserver: request timed out, possibly due to previous leader failure",
    "etcdserver: requested lease not found",
    "etcdserver: revision of auth store is old",
    "etcdserver: role is not granted to the user",
    "etcdserver: role name already exists",
    "etcdserver: role name is empty",
    "etcdserver: role name not found",
    "etcdserver: root user does not exist",
    "etcdserver: root user does not have root role",
    "etcdserver: rpc not supported for learner",
    "etcdserver: server stopped",
    "etcdserver: too large lease TTL",
    "etcdserver: too many learner members in cluster",
    "etcdserver: too many operations in txn request",
    "etcdserver: too many requests",
    "etcdserver: unhealthy cluster",
    "etcdserver: user name already exists",
    "etcdserver: user name is empty",
    "etcdserver: user name not found",
    "etcdserver: value is provided",
    "etcdserver: wrong downgrade target version format",
});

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
  if (std::binary_search(kKnownTexts.begin(), kKnownTexts.end(), std::string_view(text))) {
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
  return fmt::format("rpc error: code = {} desc = {}{}", CodeName(status.code()), text,
                     DetailOf(status));
}

}  // namespace mainstay::cli
