// Verifies the certificate chain that the other end of a TLS connection presents.
//
// Role        Listeners, peer connections and the client library all use this code. OpenSSL builds
//             the chain and checks signatures, dates and constraints. Trust anchors, key usage and
//             names follow the rules of Go's crypto/x509, which etcd uses.
// Invariants  The result of a verification (Verdict) depends only on the arguments. A resumed TLS
//             session can therefore reuse the result, as long as the policy is unchanged and the
//             time is within Verdict::valid.
// Threads     All functions are thread-safe.
// Limits      As in Go, RSA keys must have at least 1,024 bits, and SHA-1 signatures are rejected.
#pragma once

#include <cstdint>
#include <ctime>
#include <limits>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <vector>

#include "base/x509/files.h"

namespace mainstay::x509 {

// The OpenSSL security level for verification. Level 1 requires 80 bits of security, and so accepts
// the same RSA key sizes and digests as Go does.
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

// The time interval [begin, end), in seconds since the Unix epoch.
struct Period {
  int64_t begin = std::numeric_limits<int64_t>::min();
  int64_t end = std::numeric_limits<int64_t>::max();
  bool Contains(int64_t time) const { return begin <= time && time < end; }
};
// Returns the period between the certificate's notBefore and notAfter dates.
Period ValidityOf(const X509& certificate);
// Returns the intersection of two periods.
Period Overlap(Period a, Period b);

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
// server, set `server_name` to the host that was dialed. To verify a client, leave it unset.
// REQUIRES: `presented` is not empty.
Verdict Verify(const Policy& policy,
               std::span<const Certificate> presented,
               const std::optional<std::string>& server_name,
               std::time_t now);

// Checks this process's own certificate chain, which starts with the leaf. Validity dates are
// always checked. Signatures and revocation are checked only if a CA in `policy` has issued the
// chain. Host names are not checked, and both client and server certificates are accepted. The
// result's `valid` period is set even if the chain is rejected.
// REQUIRES: `chain` is not empty.
Verdict VerifyOwn(const Policy& policy, std::span<const Certificate> chain, std::time_t now);

}  // namespace mainstay::x509
