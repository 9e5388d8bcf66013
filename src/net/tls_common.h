// TlsFactory: the part of net/tls.h that listeners and the dialler share.
//
// Invariants  Each version of the files gets its own SSL_CTX and so its own ticket keys: a session
//             does not outlive the authorities and the revocation list that admitted it.
// Threads     Any.
#pragma once

#include <openssl/ssl.h>

#include <cstdint>
#include <memory>
#include <optional>
#include <string>

#include "common/mutex.h"
#include "common/status.h"
#include "net/tls.h"

namespace mainstay::net {

// The reason of the oldest error on this thread's OpenSSL stack, which is empty afterwards.
std::string LastTlsError();

class TlsFactory {
 public:
  enum class Side : uint8_t { kServer, kClient };
  struct Loaded;

  // On either side, `options.client_auth` says whether the other end's certificate is verified.
  TlsFactory(Side side, TlsOptions options) : side_(side), options_(std::move(options)) {}

  // Reads the files, and parses them if their content has changed.
  StatusOr<std::shared_ptr<const Loaded>> Load();
  // `server_name` is the host that the server must prove; it is nullopt on the server's side.
  StatusOr<SSL*> NewSsl(std::optional<std::string> server_name);

 private:
  const Side side_;
  const TlsOptions options_;
  Mutex mu_;
  std::shared_ptr<const Loaded> loaded_ ABSL_GUARDED_BY(mu_);
};

}  // namespace mainstay::net
