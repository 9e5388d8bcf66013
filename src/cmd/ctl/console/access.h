// ConsoleAccess decides which browsers may use the console. The command prints a link with a
// one-time token. The page exchanges that token for a session secret, and sends the secret with
// every later request. See decision D115.
//
// Invariants  I1 At most one token is valid, and it can be exchanged once.
// Threads     All methods are thread-safe.
// Limits      There are at most kSessionsMax sessions. A further session ends the oldest one.
#pragma once

#include <cstddef>
#include <deque>
#include <optional>
#include <string>
#include <string_view>

#include "base/common/mutex.h"
#include "base/env/random.h"

namespace mainstay::cmd {

class ConsoleAccess {
 public:
  static constexpr size_t kSessionsMax = 16;

  // `random` must be cryptographically secure, and must outlive this object.
  explicit ConsoleAccess(Random& random) : random_(random) {}

  // Returns a new token. The previous token becomes invalid, but open sessions continue.
  std::string NewToken();
  // Uses up `token`, and returns the secret of a new session. Returns nullopt if `token` is not the
  // valid token.
  std::optional<std::string> OpenSession(std::string_view token);
  // Returns true if `secret` belongs to an open session.
  bool HasSession(std::string_view secret) const;

 private:
  Random& random_;
  mutable Mutex mu_;
  std::optional<std::string> token_ ABSL_GUARDED_BY(mu_);
  std::deque<std::string> sessions_ ABSL_GUARDED_BY(mu_);  // The oldest is first.
};

}  // namespace mainstay::cmd
