#include "api/etcd/caller.h"

#include <cstdint>
#include <memory>

#include "api/rpc/handler_util.h"

namespace mainstay::api {

Caller::Caller(const Call& call) : server_(&ServerOf(call)) {
  if (!TokenOf(call).has_value()) {
    user_ = CertificateUser(call).value_or("");
    return;
  }
  const std::shared_ptr<const auth::View> users = server_->Users();
  const ErrorOr<member::RequestInfo> who = IdentifyCaller(call);
  if (const auth::Account* const account = who.ok() ? users->Find(who->username) : nullptr) {
    user_ = account->user.name;
    password_hash_ = account->user.password;
  }
}

Error Caller::Check(const member::Operation& operation) const {
  if (!server_->authorizer().enabled()) {
    return Error::kOk;
  }
  const std::shared_ptr<const auth::View> users = server_->Users();
  const auth::Account* const account = users->Find(user_);
  if (account == nullptr || (password_hash_ && *password_hash_ != account->user.password)) {
    return Error::kInvalidAuthToken;
  }
  // The highest auth revision is never too old, so only the user's current roles decide.
  const Error error = server_->authorizer().Check({user_, UINT64_MAX}, {&operation, 1});
  return error == Error::kOk ? error : Error::kPermissionDenied;
}

}  // namespace mainstay::api
