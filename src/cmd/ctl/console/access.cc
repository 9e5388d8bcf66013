#include "cmd/ctl/console/access.h"

#include <fmt/format.h>
#include <openssl/crypto.h>

#include <algorithm>

namespace mainstay::cmd {
namespace {

// Returns 128 random bits in hexadecimal.
std::string NewConsoleSecret(Random& random) {
  return fmt::format("{:016x}{:016x}", random.Next64(), random.Next64());
}

// Compares in constant time, so that the response time does not reveal a part of the secret.
bool MatchesSecret(std::string_view given, std::string_view secret) {
  return given.size() == secret.size() &&
         CRYPTO_memcmp(given.data(), secret.data(), secret.size()) == 0;
}

}  // namespace

std::string ConsoleAccess::NewToken() {
  MutexLock lock(mu_);
  return token_.emplace(NewConsoleSecret(random_));
}

std::optional<std::string> ConsoleAccess::OpenSession(std::string_view token) {
  MutexLock lock(mu_);
  if (!token_.has_value() || !MatchesSecret(token, *token_)) {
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
      sessions_, [secret](const std::string& session) { return MatchesSecret(secret, session); });
}

}  // namespace mainstay::cmd
