#include "store/auth/records.h"

#include "base/wire/parse.h"
#include "proto/authpb/auth.pb.h"

namespace mainstay::auth {

std::string Encode(const User& user) {
  authpb::User message;
  message.set_name(user.name);
  message.set_password(user.password);
  message.mutable_roles()->Add(user.roles.begin(), user.roles.end());
  if (user.no_password.has_value()) {
    message.mutable_options()->set_no_password(*user.no_password);
  }
  return message.SerializeAsString();
}

std::string Encode(const Role& role) {
  authpb::Role message;
  message.set_name(role.name);
  for (const Permission& permission : role.permissions) {
    authpb::Permission* const to = message.add_keypermission();
    to->set_permtype(static_cast<authpb::Permission::Type>(permission.type));
    to->set_key(permission.key);
    to->set_range_end(permission.range_end);
  }
  return message.SerializeAsString();
}

std::optional<User> DecodeUser(std::string_view bytes) {
  authpb::User message;
  if (!wire::Parse(bytes, &message)) {
    return std::nullopt;
  }
  User user{message.name(),
            message.password(),
            {message.roles().begin(), message.roles().end()},
            std::nullopt};
  if (message.has_options()) {
    user.no_password = message.options().no_password();
  }
  return user;
}

std::optional<Role> DecodeRole(std::string_view bytes) {
  authpb::Role message;
  if (!wire::Parse(bytes, &message)) {
    return std::nullopt;
  }
  Role role{message.name(), {}};
  for (const authpb::Permission& permission : message.keypermission()) {
    role.permissions.push_back({permission.permtype(), permission.key(), permission.range_end()});
  }
  return role;
}

}  // namespace mainstay::auth
