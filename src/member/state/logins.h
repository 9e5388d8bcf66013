// Logins authenticates clients. It checks a password at login, issues a token, and later identifies
// the user of each request by that token or by a client certificate.
//
// Role        The RPC layer calls Identify() for each request. For a login it calls Prepare(), runs
//             VerifyPassword() on a worker pool, proposes a Raft entry, and calls TokenFor(). The
//             applier calls Apply() for that entry on every member.
// Threads     All methods are thread-safe.
// Ownership   Logins borrows the auth store, the options, the clock and the random source.
// Errors      Methods fail with kInvalidAuthToken, kAuthOldRevision, kAuthNotEnabled, kAuthFailed,
//             kNoPasswordUser or kVerifyOnly (the JWT options have no key for signing).
// Sources     etcd, server/auth/store.go.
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

namespace mainstay::member {

// The proofs of identity that came with a request. A token takes precedence over a certificate.
struct Credentials {
  std::optional<std::string_view> token;
  // The common name of the client certificate, or nullopt if the server requested no certificate or
  // the client sent none.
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

  // ---- Called by the RPC layer
  //
  // Identifies the client from its `credentials`, and stores the user name and auth revision in
  // `who`. Both stay empty if the client sent no credentials. Returns kInvalidAuthToken for an
  // unknown or expired token, and kAuthOldRevision for a JWT that may predate the deletion of its
  // user or a change of the password.
  Error Identify(const Credentials& credentials, RequestInfo* who);
  // Returns true if `token` is a well-formed simple token that this member does not know. The
  // client may have logged in through another member, and this member may not have applied that
  // login's Raft entry yet. The caller should therefore wait until all committed entries are
  // applied, and then try again.
  //
  // A simple token contains a Raft index, but waiting for just that index would not be enough. etcd
  // may put an index there that is lower than the index of the login's entry.
  bool MayKnowLater(std::string_view token);

  // A login in progress.
  struct Login {
    std::string user, password_hash;
    // The auth revision at Prepare(). If it changes, the verified password may be outdated, so the
    // RPC layer starts the login over.
    uint64_t auth_revision = 0;
    // The random part of the simple token. The whole token has the form "<letters>.<index>", where
    // <index> is a Raft index.
    std::string letters;
  };
  // Starts a login by looking up `user`. Fails if authentication is off, or if the user is unknown
  // or has no password.
  ErrorOr<Login> Prepare(std::string_view user);
  // Returns true if `password` matches the user's hash. This runs bcrypt and is slow.
  static bool VerifyPassword(std::string_view password, const Login& login);
  // Returns the bcrypt hash of `password`, encoded in Base64 as auth requests require. This call is
  // slow, and its duration depends on --bcrypt-cost.
  ErrorOr<std::string> HashPassword(std::string_view password);
  // Returns the token for a login whose Raft entry has been applied.
  ErrorOr<std::string> TokenFor(const Login& login, const LoginResult& result);

  // ---- Called by the applier
  //
  // Applies the Authenticate entry at Raft index `index`. If simple tokens are in use, this makes
  // the new token valid on this member. `letters` is the random part of that token.
  ErrorOr<LoginResult> Apply(std::string_view user, std::string_view letters, Index index);
  // Invalidates all simple tokens of `user`.
  void DropUser(std::string_view user) { tokens_.DropUser(user); }
  // Invalidates all simple tokens.
  void Clear() { tokens_.Clear(); }

 private:
  const Options& options_;
  const auth::Store& users_;
  Clock& clock_;
  Random& random_;
  auth::Tokens tokens_;
};

}  // namespace mainstay::member
