// What requests about users, roles and permissions do to the state; etcd's members do the same with
// the same entries.
#include <array>
#include <optional>
#include <string>
#include <utility>

#include "apply/applier.h"
#include "common/coding.h"
#include "common/go_text.h"
#include "request/proposal.h"

namespace mainstay::server {
namespace {

// Fields 1 to 4 of any of these requests: all are texts or messages.
struct Fields {
  std::array<std::string_view, 5> text;
  std::array<bool, 5> there{};
};

std::optional<Fields> DecodeFields(std::string_view bytes) {
  Fields out;
  WireReader r(bytes);
  while (r.Next()) {
    if (r.field() < out.text.size()) {
      out.text[r.field()] = r.bytes();
      out.there[r.field()] = true;
    }
  }
  return r.ok() ? std::optional(out) : std::nullopt;
}

// The permission of a grant, if one is given. False: it is malformed.
bool ReadPermission(const Fields& fields, std::optional<auth::Permission>* out) {
  if (fields.there[2]) {
    *out = auth::DecodePermission(fields.text[2]);
    return out->has_value();
  }
  return true;
}

std::optional<std::string> Hash(std::string_view text) {
  return FromBase64(text);
}

}  // namespace

Reply Applier::ApplyLogin(const DecodedEntry& entry, Index index) {
  const std::optional<Fields> f = DecodeFields(entry.request);
  if (!f) {
    return Malformed(entry);
  }
  Reply reply;
  reply.revision = p_.store.revision();
  const ErrorOr<LoginResult> result = p_.logins.Apply(f->text[1], f->text[3], index);
  reply.error = result.error();
  if (result.ok()) {
    reply.body = *result;
  }
  return reply;
}

Reply Applier::ApplyAuth(const DecodedEntry& entry) {
  const std::optional<Fields> f = DecodeFields(entry.request);
  if (!f) {
    return Malformed(entry);
  }
  Reply reply;
  reply.revision = p_.store.revision();
  const Operation admin{.access = Access::kAdmin};
  reply.error = MayApply(entry, {&admin, 1});
  if (reply.error != Error::kOk) {
    return reply;
  }
  auth::Store& users = p_.users;
  switch (static_cast<RequestKind>(entry.kind)) {
    case RequestKind::kAuthEnable:
      reply.error = users.Enable(batch_);
      break;
    case RequestKind::kAuthDisable:
      users.Disable(batch_);
      p_.logins.Clear();
      break;
    case RequestKind::kAuthUserAdd: {
      const std::optional<bool> no_password = auth::DecodeNoPassword(f->text[3]);
      if (!no_password) {
        return Malformed(entry);
      }
      reply.error = users.AddUser(f->text[1], Hash(f->text[4]), *no_password, batch_);
      break;
    }
    case RequestKind::kAuthUserDelete:
      reply.error = users.DeleteUser(f->text[1], batch_);
      if (reply.error == Error::kOk) {
        p_.logins.DropUser(f->text[1]);
      }
      break;
    case RequestKind::kAuthUserChangePassword:
      reply.error = users.ChangePassword(f->text[1], Hash(f->text[3]), batch_);
      if (reply.error == Error::kOk) {
        p_.logins.DropUser(f->text[1]);
      }
      break;
    case RequestKind::kAuthUserGrantRole:
      reply.error = users.GrantRole(f->text[1], f->text[2], batch_);
      break;
    case RequestKind::kAuthUserRevokeRole:
      reply.error = users.RevokeRole(f->text[1], f->text[2], batch_);
      break;
    case RequestKind::kAuthRoleAdd:
      reply.error = users.AddRole(f->text[1], batch_);
      break;
    case RequestKind::kAuthRoleDelete:
      reply.error = users.DeleteRole(f->text[1], batch_);
      break;
    case RequestKind::kAuthRoleGrantPermission: {
      std::optional<auth::Permission> permission;
      if (!ReadPermission(*f, &permission)) {
        return Malformed(entry);
      }
      reply.error = users.GrantPermission(f->text[1], permission, batch_);
      break;
    }
    case RequestKind::kAuthRoleRevokePermission:
      reply.error = users.RevokePermission(f->text[1], f->text[2], f->text[3], batch_);
      break;
    default:
      return Malformed(entry);
  }
  return reply;
}

}  // namespace mainstay::server
