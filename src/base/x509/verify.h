// Verify() decides whether the other end of a TLS connection is trusted.
//
// Role        Shared by listeners, the dialler and the client library. OpenSSL builds the chain and
//             checks signatures, dates and constraints; anchors, key usage and names follow Go.
// Invariants  A verdict depends only on the arguments. It holds for as long as the policy is the
//             same and the time is within Verdict::valid; session resumption relies on this.
// Threads     Any.
// Limits      As in Go, RSA keys need at least 1,024 bits, and SHA-1 signatures are refused.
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

// OpenSSL's security level for 80 bits, which accepts the same RSA keys and digests as Go.
inline constexpr int kSecurityLevel = 1;

struct Policy {
  // Each one is an anchor, whether it is self-signed or not.
  std::vector<Certificate> authorities{};
  // The system's authorities, used when `authorities` is empty.
  std::shared_ptr<X509_STORE> system{};
  std::set<std::string> revoked_serials{};  // in the form of SerialText()
  // The leaf must match an entry of each list that is not empty.
  std::vector<std::string> allowed_hosts{}, allowed_common_names{};
};
// A policy that trusts the certificates of a PEM file, or the system's if its path is empty.
StatusOr<Policy> Trust(const File& authorities);

// Seconds since the Unix epoch.
struct Period {
  int64_t begin = std::numeric_limits<int64_t>::min();
  int64_t end = std::numeric_limits<int64_t>::max();
  bool Contains(int64_t time) const { return begin <= time && time < end; }
};
Period ValidityOf(const X509& certificate);
// Returns the time that lies within both periods.
Period Overlap(Period a, Period b);

struct Verdict {
  int error = 0;         // X509_V_ERR_*, from which OpenSSL chooses the alert
  std::string reason{};  // in Go's words, with the certificate's subject and issuer
  Period valid{};        // of the whole chain
  bool ok() const { return error == 0; }
  // True if the certificate was refused because no trusted authority has issued it.
  bool unknown_authority() const;
};
// `presented` is what the other end sent, leaf first. It is a server if `server_name`, the host
// that we dialled, is set, and a client otherwise. REQUIRES: `presented` is not empty.
Verdict Verify(const Policy& policy,
               std::span<const Certificate> presented,
               const std::optional<std::string>& server_name,
               std::time_t now);

// Checks the chain that this process itself presents, leaf first: its dates, and, if an authority
// of `policy` has issued it, its signatures and revocation. Names and the role are not checked.
// Verdict::valid is set also when the chain is refused. REQUIRES: `chain` is not empty.
Verdict VerifyOwn(const Policy& policy, std::span<const Certificate> chain, std::time_t now);

}  // namespace mainstay::x509
