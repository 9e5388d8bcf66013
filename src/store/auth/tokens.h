// auth::Tokens stores etcd's "simple" auth tokens. A simple token consists of 16 random letters, a
// dot, and the Raft index of the login. The letters alone identify the token.
//
// Every member adds the token when it applies the login's Raft entry. Tokens are only kept in
// memory, so a member loses them when it restarts.
//
// Threads     All methods are thread-safe.
// Limits      When kTokensMax or kTokenNameBytesMax would be exceeded, the token that is closest to
//             expiring is evicted.
// Sources     etcd: server/auth/simple_token.go.
#pragma once

#include <chrono>
#include <cstdint>
#include <list>
#include <optional>
#include <string>
#include <string_view>
#include <unordered_map>

#include "base/common/mutex.h"

namespace mainstay::auth {

inline constexpr size_t kTokensMax = 100'000;
// Limits the memory of stored tokens. Each token holds a copy of its user's name, and these copies
// may total at most this many bytes.
inline constexpr size_t kTokenNameBytesMax = 32 << 20;
inline constexpr size_t kTokenLetters = 16;

struct SimpleToken {
  std::string letters;
  uint64_t index = 0;
};
// Splits a simple token into its letters and its Raft index. Returns nullopt if it is malformed.
std::optional<SimpleToken> ParseToken(std::string_view token);

class Tokens {
 public:
  using Time = std::chrono::nanoseconds;  // A time on the monotonic clock.
  explicit Tokens(Time ttl) : ttl_(ttl) {}

  // Stores a token for `user`. The token expires if it is not used for one TTL.
  void Add(std::string letters, std::string user, Time now);
  // Returns the user that the token belongs to, and restarts the token's TTL. Returns nullopt if
  // the token is unknown or expired.
  std::optional<std::string> Use(const std::string& letters, Time now);
  // Invalidates all tokens of `user`.
  void DropUser(std::string_view user);
  // Invalidates all tokens.
  void Clear();

 private:
  struct Token {
    std::string letters, user;
    Time deadline;
  };
  void DropExpired(Time now) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mu_);
  void Drop(std::list<Token>::iterator token) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mu_);

  const Time ttl_;
  Mutex mu_;
  size_t name_bytes_ ABSL_GUARDED_BY(mu_) = 0;
  std::list<Token> by_deadline_ ABSL_GUARDED_BY(mu_);
  std::unordered_map<std::string, std::list<Token>::iterator> by_letters_ ABSL_GUARDED_BY(mu_);
};

}  // namespace mainstay::auth
