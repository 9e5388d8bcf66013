// server::Logins: how clients show who they are: passwords once, then tokens or certificates.
//
// Role        rpc asks Identify() for each request, and runs a login: Prepare(), VerifyPassword() in
//             the pool, an entry in the log, TokenFor(). apply tells what the log says.
// Threads     Any.
// Ownership   Borrows the users, the options, the clock and the machine's randomness.
// Errors      kInvalidAuthToken, kAuthNotEnabled, kAuthFailed, kNoPasswordUser, kVerifyOnly.
// Sources     etcd: server/auth/store.go.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "base/common/error.h"
#include "base/env/clock.h"
#include "base/env/random.h"
#include "member/request/proposal.h"
#include "member/request/reply.h"
#include "member/state/options.h"
#include "store/auth/store.h"
#include "store/auth/tokens.h"

namespace mainstay::server {

struct Credentials {
  std::optional<std::string_view> token;
  // The common name of a certificate that was asked for; nullopt: there is none.
  std::optional<std::string_view> certificate;
};

class Logins {
 public:
  Logins(const Options& options, const auth::Store& users, Clock& clock, Random& random)
      : options_(options),
        users_(users),
        clock_(clock),
        random_(random),
        tokens_(options.simple_token_ttl) {}

  // ---- rpc
  // Fills in name and revision; leaves them empty for a client without any credentials.
  Error Identify(const Credentials& credentials, RequestInfo* who);
  // True if the token may be of a login that this member has not applied yet: a read barrier tells.
  // Its number does not: an etcd may have put an older place there.
  bool MayKnowLater(std::string_view token);

  struct Login {
    std::string user, password_hash;
    uint64_t auth_revision = 0;
    std::string letters;  // of its simple token
    // Set while the cluster waits for a migration, when any client may have created the user. A JWT
    // is then valid only as long as the user has this password hash.
    bool provisional = false;
  };
  ErrorOr<Login> Prepare(std::string_view user);
  // Takes as long as the hash says.
  static bool VerifyPassword(std::string_view password, const Login& login);
  // Base 64 of bcrypt's text, as requests carry it. Takes as long as the cost says.
  ErrorOr<std::string> HashPassword(std::string_view password);
  // After the login's entry was applied.
  ErrorOr<std::string> TokenFor(const Login& login, const LoginResult& result);

  // ---- apply
  // A login's entry at `index`.
  ErrorOr<LoginResult> Apply(std::string_view user, std::string_view letters, Index index);
  void DropUser(std::string_view user) { tokens_.DropUser(user); }
  void Clear() { tokens_.Clear(); }

 private:
  const Options& options_;
  const auth::Store& users_;
  Clock& clock_;
  Random& random_;
  auth::Tokens tokens_;
};

}  // namespace mainstay::server
