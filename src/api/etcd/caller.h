// Caller remembers who opened a long-lived call, so that the call can check later whether that user
// still has a permission. The call's token cannot be used for this, because a watch or a wait for a
// lock may outlast the token.
//
// Threads     The constructor runs on the call's event loop. Check() is thread-safe.
// Ownership   A Caller may outlive its call, but not the server.
#pragma once

#include <optional>
#include <string>

#include "api/rpc/call.h"
#include "base/common/error.h"
#include "member/server/server.h"

namespace mainstay::api {

class Caller {
 public:
  // REQUIRES: `call` has not ended.
  explicit Caller(const Call& call);

  // Returns kOk if the user may perform `operation` now, and kPermissionDenied if not. Returns
  // kInvalidAuthToken if the client must log in again: it is anonymous although authentication is
  // enabled, or its user was deleted, or the password with which it logged in was changed.
  Error Check(const member::Operation& operation) const;

 private:
  const member::Server* server_;
  std::string user_;
  std::optional<std::string> password_hash_;  // Set if a token identified the user.
};

}  // namespace mainstay::api
