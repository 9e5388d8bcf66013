// Passwords as bcrypt's text, in the form that etcd stores: "$2a$", cost, salt, sum.
//
// Threads  Pure functions; any. Both take as long as the cost says: tens of milliseconds at 10.
// Limits   72 bytes count, as everywhere with bcrypt. A zero byte cannot be in a password here.
#pragma once

#include <array>
#include <string>
#include <string_view>

#include "base/common/error.h"

namespace mainstay::auth {

inline constexpr int kCostMin = 4;
inline constexpr int kCostMax = 31;
using Salt = std::array<char, 16>;  // random

// kPasswordTooLong, kAuthFailed for one that cannot be hashed. REQUIRES: cost in its limits.
ErrorOr<std::string> HashPassword(std::string_view password, int cost, const Salt& salt);
// Also false for a malformed hash.
bool VerifyPassword(std::string_view password, const std::string& hash);

// Returns the SHA-256 of `secret` in hex. It is fast, so it suits only secrets that cannot be
// guessed, such as a random key or a salted hash.
std::string Fingerprint(std::string_view secret);

}  // namespace mainstay::auth
