// TlsFactory loads one set of TLS files and creates SSL objects from it. It is the shared
// implementation of TlsContext and TlsDialer (net/tls/tls.h).
//
// Invariants  Each version of the files gets its own SSL_CTX, and therefore its own session ticket
//             keys. A TLS session thus cannot be resumed after the CA file or the revocation list
//             has changed.
// Threads     All methods are thread-safe.
#pragma once

#include <openssl/ssl.h>

#include <atomic>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "base/common/mutex.h"
#include "base/common/status.h"
#include "base/x509/verify.h"
#include "net/tls/tls.h"

namespace mainstay::net {

// Returns the reason of the oldest error in this thread's OpenSSL error queue, and clears the
// queue.
std::string LastTlsError();

// Returns the size of the encoded intermediate certificates that `ssl` keeps for RecheckTls().
size_t SavedChainBytes(const SSL* ssl);

// Returns the wall time in seconds since the Unix epoch.
std::time_t UnixSeconds(const Clock& clock);

// Creates SSL objects from one set of TLS files. The factory must be owned by a shared_ptr, because
// each SSL object keeps the factory alive.
class TlsFactory : public std::enable_shared_from_this<TlsFactory> {
 public:
  enum class Side : uint8_t { kServer, kClient };

  // One immutable TLS configuration: the last usable version of each file, and the objects built
  // from those files.
  struct Loaded {
    x509::File cert, key, authorities, revoked;
    x509::KeyPair pair;  // Empty for outgoing connections that use no client certificate.
    // The CAs in `authorities`, and those of the last CA file that has taken full effect. While the
    // two differ, `policy` trusts both. See CheckCaChange() in net/tls/ca_change.h.
    std::vector<x509::Certificate> listed, adopted;
    x509::Policy policy;
    std::shared_ptr<SSL_CTX> ctx;
    uint64_t trust_version = 0;  // Increases whenever `policy` changes.
    bool keeps_previous_authorities() const { return listed != adopted; }
  };

  // Creates a factory for the server or client side of connections. On both sides,
  // `options.client_auth` turns on verification of the remote end's certificate. Despite its name,
  // the option thus makes a client verify the server.
  TlsFactory(Side side, TlsOptions options) : side_(side), options_(std::move(options)) {}

  // Loads the files for the first time. If `options.watch.monitor` is set, also registers this
  // factory with that TlsMonitor.
  Status Open();
  // Reads the files, parses those that have changed, and returns the configuration to use. After
  // the first success it never fails, because it falls back to the last good configuration.
  StatusOr<std::shared_ptr<const Loaded>> Load();
  // Returns an SSL object for a new connection. On the client side, `server_name` is the host that
  // the server's certificate must match. On the server side it must be nullopt.
  StatusOr<SSL*> NewSsl(std::optional<std::string> server_name);

  // Makes open connections use the CA file and revocation list in `loaded`. If a connection was
  // verified against older files, RecheckTls() verifies it again.
  void Enforce(std::shared_ptr<const Loaded> loaded);
  // Returns the configuration from the last Enforce() call, or null. Never blocks on disk I/O.
  std::shared_ptr<const Loaded> enforced() const;

  const TlsOptions& options() const { return options_; }
  // Returns true if one of the TLS files is currently unusable, so that its last good version is
  // being used instead.
  bool reload_failed() const { return reload_failed_.load(); }
  // Returns the counter of connections that were closed because RecheckTls() no longer trusted
  // their certificate.
  std::atomic<uint64_t>& connections_closed() { return connections_closed_; }

 private:
  // The contents of the four TLS files. A file that could not be read has an error instead.
  struct Contents {
    StatusOr<x509::File> cert, key, authorities, revoked;
    bool operator==(const Contents&) const = default;
  };
  // Updates the certificate and the key in `next` from `contents`. If either is unusable, keeps the
  // old pair and returns the error.
  Status UpdatePair(const Contents& contents, Loaded& next) const;
  // Updates the trusted CAs and the revocation list in `next` from `contents`. If either file is
  // unusable, keeps the old version of that file and returns the error.
  Status UpdatePolicy(const Contents& contents, Loaded& next) const;
  Status UpdateListedAuthorities(const StatusOr<x509::File>& file, Loaded& next) const;
  // Makes `next` trust the listed CAs. If it has to keep the previous CAs too, returns the reason.
  Status AdoptAuthorities(std::time_t now, Loaded& next) const;
  void ReportReload(const Status& files, const Status& adoption = absl::OkStatus());

  const Side side_;
  const TlsOptions options_;
  // Held for all of Load(). Otherwise a slow thread could replace a newer configuration with the
  // older files that it had read.
  Mutex load_mu_;
  Contents last_read_ ABSL_GUARDED_BY(load_mu_);
  std::time_t last_judged_ ABSL_GUARDED_BY(load_mu_) = 0;  // When AdoptAuthorities() last ran.
  std::shared_ptr<const Loaded> loaded_ ABSL_GUARDED_BY(load_mu_);
  mutable Mutex mu_;
  std::shared_ptr<const Loaded> enforced_ ABSL_GUARDED_BY(mu_);
  std::atomic<bool> reload_failed_{false};
  std::atomic<uint64_t> connections_closed_{0};
};

}  // namespace mainstay::net
