// What requests about users, roles and permissions do to the state; etcd's members do the same with
// the same entries.
#include <optional>
#include <string>
#include <utility>

#include "apply/applier.h"
#include "common/check.h"
#include "common/go_text.h"
#include "proto/etcdserverpb/raft_internal.pb.h"
#include "request/proposal.h"
#include "wire/parse.h"

namespace mainstay::server {
namespace {

std::optional<std::string> Hash(std::string_view text) {
  return FromBase64(text);
}

std::optional<auth::Permission> GrantedPermission(
    const etcdserverpb::AuthRoleGrantPermissionRequest& grant) {
  if (!grant.has_perm()) {
    return std::nullopt;
  }
  return auth::Permission{grant.perm().permtype(), grant.perm().key(), grant.perm().range_end()};
}

Error ChangeAuth(RequestKind kind,
                 const etcdserverpb::InternalRaftRequest& r,
                 auth::Store& users,
                 Logins& logins,
                 backend::WriteBatch& batch) {
  const auto drop_tokens_if_ok = [&logins](const std::string& user, Error error) {
    if (error == Error::kOk) {
      logins.DropUser(user);
    }
    return error;
  };
  switch (kind) {
    case RequestKind::kAuthEnable:
      return users.Enable(batch);
    case RequestKind::kAuthDisable:
      users.Disable(batch);
      logins.Clear();
      return Error::kOk;
    case RequestKind::kAuthUserAdd: {
      const auto& add = r.auth_user_add();
      return users.AddUser(add.name(), Hash(add.hashedpassword()), add.options().no_password(),
                           batch);
    }
    case RequestKind::kAuthUserDelete: {
      const std::string& name = r.auth_user_delete().name();
      return drop_tokens_if_ok(name, users.DeleteUser(name, batch));
    }
    case RequestKind::kAuthUserChangePassword: {
      const auto& change = r.auth_user_change_password();
      return drop_tokens_if_ok(
          change.name(), users.ChangePassword(change.name(), Hash(change.hashedpassword()), batch));
    }
    case RequestKind::kAuthUserGrantRole:
      return users.GrantRole(r.auth_user_grant_role().user(), r.auth_user_grant_role().role(),
                             batch);
    case RequestKind::kAuthUserRevokeRole:
      return users.RevokeRole(r.auth_user_revoke_role().name(), r.auth_user_revoke_role().role(),
                              batch);
    case RequestKind::kAuthRoleAdd:
      return users.AddRole(r.auth_role_add().name(), batch);
    case RequestKind::kAuthRoleDelete:
      return users.DeleteRole(r.auth_role_delete().role(), batch);
    case RequestKind::kAuthRoleGrantPermission: {
      const auto& grant = r.auth_role_grant_permission();
      return users.GrantPermission(grant.name(), GrantedPermission(grant), batch);
    }
    default: {
      MS_CHECK(kind == RequestKind::kAuthRoleRevokePermission);
      const auto& revoke = r.auth_role_revoke_permission();
      return users.RevokePermission(revoke.role(), revoke.key(), revoke.range_end(), batch);
    }
  }
}

}  // namespace

Reply Applier::ApplyLogin(const DecodedEntry& entry, Index index) {
  etcdserverpb::InternalAuthenticateRequest request;
  if (!wire::Parse(entry.request, &request)) {
    return Malformed(entry);
  }
  Reply reply;
  reply.revision = p_.store.revision();
  const ErrorOr<LoginResult> result =
      p_.logins.Apply(request.name(), request.simple_token(), index);
  reply.error = result.error();
  if (result.ok()) {
    reply.body = *result;
  }
  return reply;
}

Reply Applier::ApplyAuth(const DecodedEntry& entry) {
  etcdserverpb::InternalRaftRequest request;
  if (!wire::Parse(EncodeEntry({}, entry.kind, entry.request).view(), &request)) {
    return Malformed(entry);
  }
  Reply reply;
  reply.revision = p_.store.revision();
  const Operation admin{.access = Access::kAdmin};
  reply.error = MayApply(entry, {&admin, 1});
  if (reply.error == Error::kOk) {
    reply.error =
        ChangeAuth(static_cast<RequestKind>(entry.kind), request, p_.users, p_.logins, batch_);
  }
  return reply;
}

}  // namespace mainstay::server
