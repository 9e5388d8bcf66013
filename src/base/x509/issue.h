// Creates keys and certificates, for `mainstayutl cert` and for the server's --auto-tls.
//
// Threads     All functions are thread-safe.
// Errors      Failures of OpenSSL give Internal with OpenSSL's reason.
#pragma once

#include <ctime>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "base/common/status.h"
#include "base/x509/files.h"

namespace mainstay::x509 {

// The common name of the peer certificates that `mainstayutl cert` creates. With --certs-dir, a
// member accepts only this name on its peer port, which keeps the clients of the same CA out.
inline constexpr char kPeerCommonName[] = "mainstay-peer";

// The period in which a certificate is valid, in seconds since the Unix epoch.
struct Validity {
  std::time_t begin = 0;
  std::time_t end = 0;
};

struct CertificateRequest {
  // The fields of the subject, such as {"CN", "admin"}. The values are in UTF-8.
  std::vector<std::pair<std::string, std::string>> subject{};
  // The IP addresses and host names that become subject alternative names.
  std::vector<std::string> hosts{};
  // The extended key usages in OpenSSL's syntax, such as "serverAuth,clientAuth". May be empty.
  std::string usages{};
  std::string curve = "P-256";  // The elliptic curve of the new key.
};

// Generates a key and returns it with a certificate that `issuer` has signed. If `issuer` is null,
// the certificate is a self-signed CA certificate.
StatusOr<KeyPair> Issue(const CertificateRequest& request,
                        Validity validity,
                        const KeyPair* issuer);
// Returns the key of `old` with a new certificate that `issuer` has signed. The new certificate has
// the subject, the alternative names and the usages of the old one.
StatusOr<KeyPair> Renew(const KeyPair& old, Validity validity, const KeyPair& issuer);

// Returns the first certificate of `pair` in PEM format.
StatusOr<std::string> CertificatePem(const KeyPair& pair);
// Returns the private key of `pair` in PEM format, unencrypted.
StatusOr<std::string> KeyPem(const KeyPair& pair);

}  // namespace mainstay::x509
