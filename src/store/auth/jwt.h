// Signs and verifies the JSON Web Tokens that are used with --auth-token=jwt. A token carries the
// claims `username`, `revision` (the auth revision) and `exp`, so members keep no per-token state.
//
// Threads     All methods are thread-safe.
// Sources     etcd: server/auth/jwt.go. RFC 7515, RFC 7518 and RFC 7519.
#pragma once

#include <chrono>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "base/common/error.h"
#include "base/common/status.h"

namespace mainstay::auth {

struct JwtOptions {
  std::string method;  // The signing algorithm, such as "RS256".
  // The contents of the key files, in PEM format. For the HMAC algorithms, `private_key` is the raw
  // secret.
  std::string public_key, private_key;
  std::chrono::nanoseconds ttl = std::chrono::minutes(5);
};

class Jwt {
 public:
  // Parses the keys. Returns InvalidArgument if the algorithm is unknown, or if a key is missing,
  // cannot be parsed, or does not match the algorithm or the other key.
  static StatusOr<std::unique_ptr<Jwt>> Open(JwtOptions options);
  virtual ~Jwt() = default;

  struct Claims {
    std::string user;
    uint64_t revision = 0;
  };
  // Returns a signed token that expires one TTL after `now`, which is the time since the Unix
  // epoch. Returns kVerifyOnly if no private key is configured.
  virtual ErrorOr<std::string> Sign(const Claims& claims, std::chrono::nanoseconds now) const = 0;
  // Returns the token's claims. Returns nullopt if the token is malformed, is not signed with the
  // configured key, or is not valid at `now`.
  virtual std::optional<Claims> Verify(std::string_view token,
                                       std::chrono::nanoseconds now) const = 0;
};

}  // namespace mainstay::auth
