#include "store/auth/view.h"

namespace mainstay::auth {

const Account* View::Find(std::string_view user) const {
  const auto it = users.find(user);
  return it == users.end() ? nullptr : it->second.get();
}

Error View::MayUse(std::string_view user,
                   uint64_t user_revision,
                   Use use,
                   std::string_view key,
                   std::string_view range_end) const {
  if (user_revision == 0) {
    return Error::kUserEmpty;
  }
  if (user_revision < revision) {
    return Error::kAuthOldRevision;
  }
  const Account* account = Find(user);
  if (account == nullptr) {
    return Error::kPermissionDenied;
  }
  const Intervals& allowed = use == Use::kRead ? account->read : account->write;
  return account->is_root || allowed.Cover(key, range_end) ? Error::kOk : Error::kPermissionDenied;
}

Error View::MayManage(std::string_view user) const {
  if (user.empty()) {
    return Error::kUserEmpty;
  }
  const Account* account = Find(user);
  if (account == nullptr) {
    return Error::kUserNotFound;
  }
  return account->is_root ? Error::kOk : Error::kPermissionDenied;
}

}  // namespace mainstay::auth
