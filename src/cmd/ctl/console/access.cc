#include "cmd/ctl/console/access.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/common/crypto.h"

namespace mainstay::cmd {
namespace {

// Returns 128 random bits in hexadecimal.
std::string NewConsoleSecret(Random& random) {
  return fmt::format("{:016x}{:016x}", random.Next64(), random.Next64());
}

}  // namespace

std::string ConsoleAccess::NewToken() {
  MutexLock lock(mu_);
  return token_.emplace(NewConsoleSecret(random_));
}

std::optional<std::string> ConsoleAccess::OpenSession(std::string_view token) {
  MutexLock lock(mu_);
  // SameDigest() takes constant time, so the response time does not reveal a part of a secret.
  if (!token_.has_value() || !SameDigest(token, *token_)) {
    return std::nullopt;
  }
  token_.reset();
  if (sessions_.size() == kSessionsMax) {
    sessions_.pop_front();
  }
  return sessions_.emplace_back(NewConsoleSecret(random_));
}

bool ConsoleAccess::HasSession(std::string_view secret) const {
  MutexLock lock(mu_);
  return std::ranges::any_of(
      sessions_, [secret](const std::string& session) { return SameDigest(secret, session); });
}

}  // namespace mainstay::cmd
