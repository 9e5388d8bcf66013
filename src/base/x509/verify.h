// Verifies the certificate chain that the other end of a TLS connection presents.
//
// Role        Listeners, peer connections and the client library all use this code. It gives the
//             verdict of Go's crypto/x509, which etcd uses. OpenSSL only decodes keys and verifies
//             single signatures. tests/go/conformance/certificates compares the verdicts with Go's.
// Invariants  The result of a verification (Verdict) depends only on the arguments. A resumed TLS
//             session can therefore reuse the result, as long as the policy is unchanged and the
//             time is within Verdict::valid.
// Threads     All functions are thread-safe.
// Limits      Signatures are verified only with keys that are trusted or that a trusted key has
//             signed, and at most 100 with each key.
#pragma once

#include <cstdint>
#include <ctime>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <vector>

#include "base/x509/files.h"
#include "base/x509/parse.h"

namespace mainstay::x509 {

// The OpenSSL security level for handshakes. Level 1 requires 80 bits of security, and so accepts
// the same RSA key sizes as Go does.
inline constexpr int kSecurityLevel = 1;

// Defines which certificates are accepted.
struct Policy {
  // The trusted CA certificates. Each is a trust anchor, even if it is not self-signed.
  std::vector<Certificate> authorities{};
  // The system's trusted CAs, which are used if `authorities` is empty.
  std::shared_ptr<X509_STORE> system{};
  // Serial numbers of revoked certificates, formatted by SerialText().
  std::set<std::string> revoked_serials{};
  // Restricts the names in the leaf certificate. The certificate must match at least one entry of
  // each list that is not empty.
  std::vector<std::string> allowed_hosts{}, allowed_common_names{};
};
// Returns a policy that trusts the CA certificates in the PEM file `authorities`. If the file's
// path is empty, the policy trusts the system's CAs instead.
StatusOr<Policy> Trust(const File& authorities);

// Returns the period between the certificate's notBefore and notAfter dates.
Period ValidityOf(const X509& certificate);
// Returns the intersection of two periods.
Period Overlap(Period a, Period b);

// Returns true if both certificates have the same subject and key, as a CA has after a renewal.
bool IsSameAuthority(const X509& a, const X509& b);

// The result of verifying a certificate chain.
struct Verdict {
  // 0 on success. Otherwise an OpenSSL X509_V_ERR_* code, which selects the TLS alert that is sent
  // to the other end.
  int error = 0;
  // On failure, the error text that Go would give, followed by the certificate's subject and
  // issuer.
  std::string reason{};
  Period valid{};               // The period in which every certificate of the chain is valid.
  Certificate authority{};      // If Verify() succeeds, the trust anchor that the chain leads to.
  std::vector<Period> links{};  // The period of each certificate that `valid` covers.
  bool ok() const { return error == 0; }
  // Returns true if the certificate was rejected because no trusted CA has issued it.
  bool unknown_authority() const;
};
// Verifies `presented`, the chain that the other end sent, starting with the leaf. To verify a
// server, set `server_name` to the host that was dialed. To verify a client, leave it unset. If
// `now` is unset, no validity dates are checked.
// REQUIRES: `presented` is not empty.
Verdict Verify(const Policy& policy,
               std::span<const Certificate> presented,
               const std::optional<std::string>& server_name,
               std::optional<std::time_t> now);

// Refuses `chain` if one of its serial numbers is revoked. As in etcd, it does not matter which CA
// has issued the certificate. Verify() includes this check.
Verdict CheckRevocation(const Policy& policy, std::span<const Certificate> chain);

// Checks this process's own certificate chain, which starts with the leaf. The leaf's dates are
// checked first, so a verdict of an unknown authority means that they are right. The system's CAs
// and host names are not checked, and both client and server certificates are accepted. If there is
// no valid chain, the result's `valid` is the leaf's period, and `links` covers all of `chain`.
// REQUIRES: `chain` is not empty.
Verdict VerifyOwn(const Policy& policy,
                  std::span<const Certificate> chain,
                  std::optional<std::time_t> now);

}  // namespace mainstay::x509
