// JSON web tokens: a signed user name and auth revision. Members keep no state for them.
//
// Threads  Any.
// Errors   Open(): InvalidArgument with etcd's texts.
// Sources  etcd: server/auth/jwt.go; RFC 7515, 7518, 7519. Claims: username, revision, exp.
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
  std::string method;                   // "RS256"
  std::string public_key, private_key;  // the files' contents: PEM, or any bytes for HS
  std::chrono::nanoseconds ttl = std::chrono::minutes(5);
};

class Jwt {
 public:
  static StatusOr<std::unique_ptr<Jwt>> Open(JwtOptions options);
  virtual ~Jwt() = default;

  struct Claims {
    std::string user;
    uint64_t revision = 0;
  };
  // `now`: since 1970. kVerifyOnly without a private key.
  virtual ErrorOr<std::string> Sign(const Claims& claims, std::chrono::nanoseconds now) const = 0;
  // Nullopt: not signed with our key, or not valid now.
  virtual std::optional<Claims> Verify(std::string_view token,
                                       std::chrono::nanoseconds now) const = 0;
};

}  // namespace mainstay::auth
