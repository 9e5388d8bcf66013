// Hashes and verifies passwords with bcrypt. Hashes use the text format that etcd stores: "$2a$",
// followed by the cost, the salt and the checksum.
//
// Threads     All functions are thread-safe. Hashing and verifying are deliberately slow, and take
//             tens of milliseconds at cost 10.
// Limits      bcrypt uses at most 72 bytes of a password. Passwords that contain a zero byte are
//             not supported.
#pragma once

#include <array>
#include <string>
#include <string_view>

#include "base/common/error.h"

namespace mainstay::auth {

inline constexpr int kCostMin = 4;
inline constexpr int kCostMax = 31;
using Salt = std::array<char, 16>;  // A bcrypt salt. The caller must fill it with random bytes.

// Returns the bcrypt hash of `password`. Returns kPasswordTooLong for more than 72 bytes, and
// kAuthFailed if the password cannot be hashed. REQUIRES: kCostMin <= cost <= kCostMax.
ErrorOr<std::string> HashPassword(std::string_view password, int cost, const Salt& salt);
// Returns true if `password` matches the bcrypt hash `hash`. Returns false if `hash` is malformed.
bool VerifyPassword(std::string_view password, const std::string& hash);

}  // namespace mainstay::auth
