// auth::View is a point-in-time copy of the users and roles. It implements the permission checks.
//
// Threads     A view that Store has published is immutable and can be read from any thread.
// Sources     etcd: server/auth/store.go, isOpPermitted.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <string>
#include <string_view>

#include "base/common/error.h"
#include "store/auth/intervals.h"
#include "store/auth/records.h"

namespace mainstay::auth {

// A user, together with the permissions computed from its roles.
struct Account {
  User user;
  bool is_root = false;   // True if the user has the root role.
  Intervals read, write;  // The key ranges that the user's roles allow it to read and write.
  // The auth revision since which the user is known to exist with this password. It is not stored,
  // so it differs between members, and the effect of a Raft entry must not depend on it.
  uint64_t password_since = 0;
};

enum class Use : uint8_t { kRead, kWrite };

struct View {
  bool enabled = false;
  uint64_t revision = 1;  // The auth revision. Every change to a user or role increments it.
  std::map<std::string, std::shared_ptr<const Account>, std::less<>> users;
  std::map<std::string, Role, std::less<>> roles;

  // Returns the account of `user`, or null if there is no such user.
  const Account* Find(std::string_view user) const;
  // Returns kOk if `user` may access the key range. `use` selects read or write access, and
  // `revision` is the auth revision at which the user authenticated. Fails with:
  // - kUserEmpty if `revision` is 0, which marks an anonymous request.
  // - kAuthOldRevision if `revision` is older than the current auth revision.
  // - kPermissionDenied if the user lacks the permission.
  Error MayUse(std::string_view user,
               uint64_t revision,
               Use use,
               std::string_view key,
               std::string_view range_end) const;
  // Returns kOk if `user` has the root role, which administrative requests require. Otherwise
  // returns kUserEmpty, kUserNotFound or kPermissionDenied.
  Error MayManage(std::string_view user) const;
};

}  // namespace mainstay::auth
