// auth::Tokens: etcd's simple tokens: sixteen random letters, a dot, and a place in the log. Every
// member learns of a login from the log and keeps its tokens in memory, so a restart forgets them.
//
// Invariants  The letters identify a token. The number is the log index of its login.
// Threads     Any.
// Limits      kTokensMax and kTokenNameBytesMax; beyond either, the token that expires first is
//             evicted.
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
// The user names of all tokens together.
inline constexpr size_t kTokenNameBytesMax = 32 << 20;
inline constexpr size_t kTokenLetters = 16;

struct SimpleToken {
  std::string letters;
  uint64_t index = 0;
};
// Nullopt if the text is not a simple token.
std::optional<SimpleToken> ParseToken(std::string_view token);

class Tokens {
 public:
  using Time = std::chrono::nanoseconds;  // monotonic
  explicit Tokens(Time ttl) : ttl_(ttl) {}

  void Add(std::string letters, std::string user, Time now);
  // Returns the token's user and restarts its time to live.
  std::optional<std::string> Use(const std::string& letters, Time now);
  void DropUser(std::string_view user);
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
