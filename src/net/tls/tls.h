// TLS for listeners (TlsContext) and for outgoing connections (TlsDialer), built on OpenSSL.
// Certificate files are reloaded when they change. See docs/operations/tls.md.
//
// Role        These classes create the SSL object for each connection. The remote certificate is
//             verified during the handshake (base/x509/verify.h), against the current contents of
//             the files. RecheckTls() repeats the verification for open connections.
// Invariants  A TLS session is resumed only if a full handshake with its certificates would
//             succeed.
// Threads     TlsContext and TlsDialer are thread-safe.
// Errors      At startup, an unusable file causes an error that names the file. Later, a warning is
//             logged and the last good version of that file stays in use. The key pair, the CA file
//             and the revocation list fall back independently of each other.
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "base/common/status.h"
#include "base/env/clock.h"

struct ssl_st;

namespace mainstay::net {

class TlsMonitor;

// Configures how a TlsMonitor (net/tls/tls_monitor.h) watches one set of TLS files.
struct TlsWatch {
  // If this is null, the files are read only at handshakes, and changes do not affect open
  // connections.
  TlsMonitor* monitor = nullptr;
  std::string role = {};  // Identifies the files in metrics and log lines, for example "client".
  // Whether to monitor the validity of this process's own certificate. Set it to false if nobody
  // verifies that certificate, as with --auto-tls.
  bool check_own_certificate = true;
  // Called on the monitor's thread after a change. The argument is true if the CA file or the
  // revocation list have changed, and false if only the key pair has.
  std::function<void(bool trust_changed)> on_change = {};
};

// TLS settings of a listener.
struct TlsOptions {
  std::string cert_file = {}, key_file = {};
  // The CAs that may sign client certificates. Setting this implies client_auth. If it is empty and
  // client_auth is true, the system's root CAs are used.
  std::string ca_file = {};
  std::string crl_file = {};
  bool client_auth = false;  // Requires and verifies a client certificate.
  // If this is not empty, one of these names must match a subject alternative name of the client's
  // certificate.
  std::vector<std::string> allowed_names = {};
  std::vector<std::string> allowed_common_names = {};
  // The TLS 1.2 cipher suites to allow, by their Go names.
  std::vector<std::string> cipher_suites = {};
  std::string min_version = "TLS1.2", max_version = {};
  const Clock* clock = &SystemClock();  // Used to check the validity period of certificates.
  TlsWatch watch = {};
};

// Creates the TLS state for incoming connections.
class TlsContext {
 public:
  virtual ~TlsContext() = default;
  // Returns a server-side SSL object for a new connection. The caller must free it.
  virtual StatusOr<ssl_st*> NewServer() = 0;
};

// Loads the files in `options` and returns a context. Fails if a file or a setting is unusable.
StatusOr<std::unique_ptr<TlsContext>> NewTlsContext(TlsOptions options);

// TLS settings for outgoing connections. The defaults trust the system's root CAs and present no
// client certificate.
struct ClientTlsOptions {
  std::string cert_file = {}, key_file = {};  // Presented if the server requests a certificate.
  // The CAs that may sign server certificates. If this is empty, the system's root CAs are used.
  std::string ca_file = {};
  std::string crl_file = {};
  std::string server_name = {};  // Replaces the URL's host for SNI and certificate verification.
  bool skip_verify = false;  // Accepts any server certificate. Used for --peer-auto-tls.
  // If either list is not empty, the server's certificate must match one of its names.
  std::vector<std::string> allowed_names = {};
  std::vector<std::string> allowed_common_names = {};
  std::vector<std::string> cipher_suites = {};
  std::string min_version = "TLS1.2", max_version = {};
  TlsWatch watch = {};
};

// Creates the TLS state for outgoing connections.
class TlsDialer {
 public:
  virtual ~TlsDialer() = default;
  // Returns a client-side SSL object that will verify the server's certificate against `host`.
  // `host` is also sent as SNI unless it is an IP address. The caller must free the object.
  virtual StatusOr<ssl_st*> NewClient(const std::string& host) = 0;
};

// Returns a dialer. Fails if a certificate or CA file in `options` is unusable.
StatusOr<std::unique_ptr<TlsDialer>> NewTlsDialer(ClientTlsOptions options);

// Checks whether the remote end of an established connection is still trusted. Returns the reason
// why the connection must be closed, or an empty string. Call it from Pollable::OnTick() with the
// time of that tick.
//
// The chain is verified again only after the TlsMonitor has seen a new CA file or revocation list,
// so a certificate that merely expires does not close a connection. To keep the event loop
// responsive, a thread verifies at most 500 chains per tick, and leaves the rest to later ticks.
std::string RecheckTls(const ssl_st* ssl, MonoTime tick);

// Returns why the last operation on `ssl` failed, for a log line. Returns an empty string if the
// remote end simply disconnected.
std::string TlsFailure(const ssl_st* ssl);

// Returns the common name of the client's verified certificate, or an empty string if the client
// presented none.
std::string ClientCommonName(const ssl_st* ssl);

// Validates --cipher-suites. Returns InvalidArgument if a name is unknown to Go, or if the list has
// only 3DES and RC4 suites.
Status CheckCipherSuites(const std::vector<std::string>& names);

// Generates a self-signed ECDSA P-521 certificate and its key for --auto-tls, and writes them to
// the given files. The certificate is valid for `years` and for the names and addresses in `hosts`.
Status WriteSelfSigned(const std::string& cert_file,
                       const std::string& key_file,
                       const std::vector<std::string>& hosts,
                       int years);

}  // namespace mainstay::net
