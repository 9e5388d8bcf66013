// Users and roles as they lie in the store: authpb.User and authpb.Role, byte for byte what etcd
// writes, since members of both kinds and snapshots share them.
//
// Errors   Nullopt for bytes that are no such message. Unknown fields are skipped.
// Threads  Pure functions; any.
// Sources  docs/on-disk-format.md, buckets authUsers and authRoles.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace mainstay::auth {

inline constexpr std::string_view kRoot = "root";  // the user and the role

// authpb.Permission.Type; other numbers may be stored and permit nothing.
inline constexpr int32_t kPermitRead = 0;
inline constexpr int32_t kPermitWrite = 1;
inline constexpr int32_t kPermitReadWrite = 2;

struct Permission {
  int32_t type = kPermitRead;
  // As in a range request: an empty end is the one key, a zero byte is all from `key`.
  std::string key, range_end;
};

struct Role {
  std::string name;
  std::vector<Permission> permissions;  // by key
};

struct User {
  std::string name;
  std::string password;            // bcrypt hash; empty: no login by password
  std::vector<std::string> roles;  // ascending
  // Absent in records of etcd before 3.4.
  std::optional<bool> no_password;
};

std::string Encode(const User& user);
std::string Encode(const Role& role);
std::optional<User> DecodeUser(std::string_view bytes);
std::optional<Role> DecodeRole(std::string_view bytes);

}  // namespace mainstay::auth
