// TlsFactory: the part of net/tls/tls.h that listeners and the dialler share.
//
// Invariants  Each version of the files gets its own SSL_CTX and so its own ticket keys: a session
//             does not outlive the authorities and the revocation list that admitted it.
// Threads     Any.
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

// The reason of the oldest error on this thread's OpenSSL stack, which is empty afterwards.
std::string LastTlsError();

// Returns the wall time in seconds since the Unix epoch.
std::time_t UnixSeconds(const Clock& clock);

// Must be owned by a shared_ptr, because its connections keep it alive.
class TlsFactory : public std::enable_shared_from_this<TlsFactory> {
 public:
  enum class Side : uint8_t { kServer, kClient };

  // The last good version of each file, and what was made of them. Immutable once published.
  struct Loaded {
    x509::File cert, key, authorities, revoked;
    x509::KeyPair pair;  // empty for a dialler without a certificate
    x509::Policy policy;
    std::shared_ptr<SSL_CTX> ctx;
    uint64_t trust_version = 0;  // grows when `policy` changes
  };

  // On either side, `options.client_auth` says whether the other end's certificate is verified.
  TlsFactory(Side side, TlsOptions options) : side_(side), options_(std::move(options)) {}

  // Loads the files for the first time, and registers with the monitor of the options, if any.
  Status Open();
  // Reads the files, parses those that have changed, and returns the configuration to use. It fails
  // only as long as no call has succeeded.
  StatusOr<std::shared_ptr<const Loaded>> Load();
  // `server_name` is the host that the server must prove; it is nullopt on the server's side.
  StatusOr<SSL*> NewSsl(std::optional<std::string> server_name);

  // From now on, RecheckTls() holds connections that are older than `loaded` to its policy.
  void Enforce(std::shared_ptr<const Loaded> loaded);
  // Returns what Enforce() has set, or null. Never waits for the disk.
  std::shared_ptr<const Loaded> enforced() const;

  const TlsOptions& options() const { return options_; }
  // True while a file is unusable and its last good version is in use.
  bool reload_failed() const { return reload_failed_.load(); }
  // The number of connections that RecheckTls() has refused.
  std::atomic<uint64_t>& connections_closed() { return connections_closed_; }

 private:
  // The result of reading each file once.
  struct Contents {
    StatusOr<x509::File> cert, key, authorities, revoked;
    bool operator==(const Contents&) const = default;
  };
  // These two update `next` with each file that is usable, and return the first error.
  Status UpdatePair(const Contents& contents, Loaded& next) const;
  Status UpdatePolicy(const Contents& contents, Loaded& next) const;
  void ReportReload(const Status& status);

  const Side side_;
  const TlsOptions options_;
  Mutex load_mu_;  // held while files are read, so that versions are published in order
  Contents last_read_ ABSL_GUARDED_BY(load_mu_);
  std::shared_ptr<const Loaded> loaded_ ABSL_GUARDED_BY(load_mu_);
  mutable Mutex mu_;
  std::shared_ptr<const Loaded> enforced_ ABSL_GUARDED_BY(mu_);
  std::atomic<bool> reload_failed_{false};
  std::atomic<uint64_t> connections_closed_{0};
};

}  // namespace mainstay::net
