// TLS for listeners (TlsContext) and for outgoing connections (TlsDialer).
//
// Role        Makes the SSL object of a connection. Every check of the other end's certificate runs
//             inside the handshake (base/x509/verify.h), against the files as they are at that moment.
//             RecheckTls() repeats the check for open connections.
// Invariants  A session is resumed only if a full handshake with its certificates would succeed.
// Threads     Any.
// Errors      At the start, a file that cannot be used is a Status that names it. Later, the last
//             good version of that file stays in use, and a warning is logged. The key pair, the
//             authorities and the revocation list fall back independently of each other.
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

// How a TlsMonitor (net/tls/tls_monitor.h) watches one set of TLS files.
struct TlsWatch {
  // Null: the files are read only at handshakes, and open connections do not notice changes.
  TlsMonitor* monitor = nullptr;
  std::string role = {};  // names the files in metrics and log lines, such as "client"
  // False if nobody verifies our certificate, as with --auto-tls, so that its expiry does no harm.
  bool check_own_certificate = true;
  // Called on the monitor's thread after a change. The argument is true if the authorities or the
  // revocation list have changed, and false if only the key pair has.
  std::function<void(bool trust_changed)> on_change = {};
};

struct TlsOptions {
  std::string cert_file = {}, key_file = {};
  std::string ca_file =
      {};  // authorities for client certificates; empty with client_auth: the system's
  std::string crl_file = {};
  bool client_auth = false;                     // require and verify a client certificate
  std::vector<std::string> allowed_names = {};  // one of them must match a SAN of the client's leaf
  std::vector<std::string> allowed_common_names = {};
  std::vector<std::string> cipher_suites = {};  // Go's names; TLS 1.2
  std::string min_version = "TLS1.2", max_version = {};
  const Clock* clock = &SystemClock();  // for the dates in certificates
  TlsWatch watch = {};
};

class TlsContext {
 public:
  virtual ~TlsContext() = default;
  // A server-side SSL for a new connection. The caller frees it.
  virtual StatusOr<ssl_st*> NewServer() = 0;
};

StatusOr<std::unique_ptr<TlsContext>> NewTlsContext(TlsOptions options);

// What a dialler needs. All empty: the system's authorities, no certificate of our own.
struct ClientTlsOptions {
  std::string cert_file = {}, key_file = {};  // shown when the server asks
  std::string ca_file = {};                   // authorities for servers; empty: the system's
  std::string crl_file = {};
  std::string server_name = {};  // instead of the URL's host, for SNI and the check
  bool skip_verify = false;      // --peer-auto-tls: any certificate will do
  // One of them must match the server's leaf, where any is given.
  std::vector<std::string> allowed_names = {};
  std::vector<std::string> allowed_common_names = {};
  std::vector<std::string> cipher_suites = {};
  std::string min_version = "TLS1.2", max_version = {};
  TlsWatch watch = {};
};

// The dialling side; files are read again when they change.
class TlsDialer {
 public:
  virtual ~TlsDialer() = default;
  // A client-side SSL that will check the server's certificate against `host`, which also is the
  // SNI unless it is an address. The caller frees it.
  virtual StatusOr<ssl_st*> NewClient(const std::string& host) = 0;
};

StatusOr<std::unique_ptr<TlsDialer>> NewTlsDialer(ClientTlsOptions options);

// Checks whether the other end of an established connection is still trusted. Returns the reason
// why the connection must be closed, or an empty string. Call it from Pollable::OnTick(), with the
// time of that tick. The chain is verified again only if the TlsMonitor has seen new authorities or
// a new revocation list, so expiry alone closes nothing. One tick verifies at most 500 chains on a
// thread, so that the loop keeps serving; the others get their turn at the following ticks.
std::string RecheckTls(const ssl_st* ssl, MonoTime tick);

// Why the last call on `ssl` failed, for a log line. Empty if the other end just went away.
std::string TlsFailure(const ssl_st* ssl);

// The common name of the client's verified certificate. Empty if none was asked for.
std::string ClientCommonName(const ssl_st* ssl);

// InvalidArgument if Go does not know a suite, or if the list has only 3DES and RC4.
Status CheckCipherSuites(const std::vector<std::string>& names);

// Makes a self-signed certificate and its key (--auto-tls): ECDSA P-521, `years` of validity, SANs
// from hosts.
Status WriteSelfSigned(const std::string& cert_file,
                       const std::string& key_file,
                       const std::vector<std::string>& hosts,
                       int years);

}  // namespace mainstay::net
