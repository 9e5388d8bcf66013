#include "store/auth/records.h"

#include "base/wire/parse.h"
#include "proto/authpb/auth.pb.h"

namespace mainstay::auth {

std::string Encode(const User& user) {
  authpb::User row;
  row.set_name(user.name);
  row.set_password(user.password);
  row.mutable_roles()->Add(user.roles.begin(), user.roles.end());
  if (user.no_password.has_value()) {
    row.mutable_options()->set_no_password(*user.no_password);
  }
  return row.SerializeAsString();
}

std::string Encode(const Role& role) {
  authpb::Role row;
  row.set_name(role.name);
  for (const Permission& permission : role.permissions) {
    authpb::Permission* const to = row.add_keypermission();
    to->set_permtype(static_cast<authpb::Permission::Type>(permission.type));
    to->set_key(permission.key);
    to->set_range_end(permission.range_end);
  }
  return row.SerializeAsString();
}

std::optional<User> DecodeUser(std::string_view bytes) {
  authpb::User row;
  if (!wire::Parse(bytes, &row)) {
    return std::nullopt;
  }
  User user{row.name(), row.password(), {row.roles().begin(), row.roles().end()}, std::nullopt};
  if (row.has_options()) {
    user.no_password = row.options().no_password();
  }
  return user;
}

std::optional<Role> DecodeRole(std::string_view bytes) {
  authpb::Role row;
  if (!wire::Parse(bytes, &row)) {
    return std::nullopt;
  }
  Role role{row.name(), {}};
  for (const authpb::Permission& permission : row.keypermission()) {
    role.permissions.push_back({permission.permtype(), permission.key(), permission.range_end()});
  }
  return role;
}

}  // namespace mainstay::auth
