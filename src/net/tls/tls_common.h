// TlsFactory loads one set of TLS files and creates SSL objects from it. It is the shared
// implementation of TlsContext and TlsDialer (net/tls/tls.h).
//
// Invariants  Each version of the files gets its own SSL_CTX, and therefore its own session ticket
//             keys. A session thus cannot be resumed after the CA file or the revocation list has
//             changed.
// Threads     All methods are thread-safe.
#pragma once

#include <openssl/ssl.h>

#include <atomic>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>

#include "base/common/mutex.h"
#include "base/common/status.h"
#include "base/x509/verify.h"
#include "net/tls/tls.h"

namespace mainstay::net {

// Returns the reason of the oldest error in this thread's OpenSSL error queue, and clears the
// queue.
std::string LastTlsError();

// Returns the wall time in seconds since the Unix epoch.
std::time_t UnixSeconds(const Clock& clock);

// A TlsFactory must be owned by a shared_ptr, because its connections keep it alive.
class TlsFactory : public std::enable_shared_from_this<TlsFactory> {
 public:
  enum class Side : uint8_t { kServer, kClient };

  // The last good version of each file, and the objects built from them. It is immutable once
  // published.
  struct Loaded {
    x509::File cert, key, authorities, revoked;
    x509::KeyPair pair;  // Empty for a dialer without a client certificate.
    x509::Policy policy;
    std::shared_ptr<SSL_CTX> ctx;
    uint64_t trust_version = 0;  // Increases whenever `policy` changes.
  };

  // On either side, `options.client_auth` says whether the other end's certificate is verified.
  TlsFactory(Side side, TlsOptions options) : side_(side), options_(std::move(options)) {}

  // Loads the files for the first time, and registers with the monitor of the options, if any.
  Status Open();
  // Reads the files, parses those that have changed, and returns the configuration to use. After
  // the first success it never fails, because it falls back to the last good configuration.
  StatusOr<std::shared_ptr<const Loaded>> Load();
  // Returns an SSL object for a new connection. On the client side, `server_name` is the host that
  // the server's certificate must match. On the server side it must be nullopt.
  StatusOr<SSL*> NewSsl(std::optional<std::string> server_name);

  // Makes RecheckTls() verify connections against `loaded` if they were verified against an older
  // version.
  void Enforce(std::shared_ptr<const Loaded> loaded);
  // Returns the configuration from the last Enforce() call, or null. Never blocks on disk I/O.
  std::shared_ptr<const Loaded> enforced() const;

  const TlsOptions& options() const { return options_; }
  // Returns true while a file is unusable and its last good version is in use.
  bool reload_failed() const { return reload_failed_.load(); }
  // Returns the counter of connections that RecheckTls() has rejected.
  std::atomic<uint64_t>& connections_closed() { return connections_closed_; }

 private:
  // The result of reading each file once.
  struct Contents {
    StatusOr<x509::File> cert, key, authorities, revoked;
    bool operator==(const Contents&) const = default;
  };
  // Each of these two methods copies its usable files into `next` and returns the first error.
  Status UpdatePair(const Contents& contents, Loaded& next) const;
  Status UpdatePolicy(const Contents& contents, Loaded& next) const;
  void ReportReload(const Status& status);

  const Side side_;
  const TlsOptions options_;
  Mutex load_mu_;  // Held while reading the files, so that versions are published in order.
  Contents last_read_ ABSL_GUARDED_BY(load_mu_);
  std::shared_ptr<const Loaded> loaded_ ABSL_GUARDED_BY(load_mu_);
  mutable Mutex mu_;
  std::shared_ptr<const Loaded> enforced_ ABSL_GUARDED_BY(mu_);
  std::atomic<bool> reload_failed_{false};
  std::atomic<uint64_t> connections_closed_{0};
};

}  // namespace mainstay::net
