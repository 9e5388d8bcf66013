// View: who exists and who may do what, at one moment.
//
// Threads  Immutable once published; any.
// Sources  etcd: server/auth/store.go, isOpPermitted.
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

struct Account {
  User user;
  bool is_root = false;   // has the role
  Intervals read, write;  // of all its roles
};

enum class Use : uint8_t { kRead, kWrite };

struct View {
  bool enabled = false;
  uint64_t revision = 1;  // grows with each change of users, roles and permissions
  std::map<std::string, std::shared_ptr<const Account>, std::less<>> users;
  std::map<std::string, Role, std::less<>> roles;

  const Account* Find(std::string_view user) const;
  // Checks that `user`, authenticated at `revision` (0: anonymous), may use these keys. Returns
  // kUserEmpty, kAuthOldRevision, kPermissionDenied, or kOk.
  Error MayUse(std::string_view user,
               uint64_t revision,
               Use use,
               std::string_view key,
               std::string_view range_end) const;
  // kUserEmpty, kUserNotFound, kPermissionDenied, or kOk.
  Error MayManage(std::string_view user) const;
};

}  // namespace mainstay::auth
