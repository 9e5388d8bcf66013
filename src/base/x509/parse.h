// Reads the fields of a certificate that decide whether it is accepted.
//
// Role        Parse() refuses the certificates that Go's x509.ParseCertificate() refuses, and
//             ignores what that function ignores. OpenSSL's view of the extensions is never used.
// Threads     All functions are thread-safe.
// Limits      The work is about linear in the certificate's size, and includes no cryptography.
#pragma once

#include <openssl/types.h>

#include <cstdint>
#include <limits>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "base/common/status.h"

namespace mainstay::x509 {

// The time interval [begin, end), in seconds since the Unix epoch.
struct Period {
  int64_t begin = std::numeric_limits<int64_t>::min();
  int64_t end = std::numeric_limits<int64_t>::max();
  bool Contains(int64_t time) const { return begin <= time && time < end; }
};

// The alternative names of a certificate, or one list of a CA's name constraints.
struct NameList {
  std::vector<std::string> dns, mail, uris;
  // Binary IP addresses of 4 or 16 bytes. In a constraint, a mask of the same size follows each.
  std::vector<std::string> addresses;
};

enum class KeyType : uint8_t { kOther, kRsa, kEcdsa, kEd25519 };

// How an issuer has signed a certificate.
struct SignatureScheme {
  KeyType key_type = KeyType::kOther;  // kOther if Go does not accept the algorithm, such as SHA-1.
  const EVP_MD* digest = nullptr;      // Null for Ed25519.
  bool pss = false;                    // True for RSA-PSS.
};

// The extensions about certificate policies (RFC 5280, section 4.2.1). A policy is an encoded OID.
struct PolicyFields {
  std::set<std::string> asserted;
  std::vector<std::pair<std::string, std::string>> mappings;  // From the issuer's to the subject's.
  // After how many further certificates each rule applies. A negative number means never.
  int64_t require_explicit = -1, inhibit_mapping = -1, inhibit_any = -1;
};

struct Fields {
  const X509* certificate = nullptr;  // The argument of Parse(), which is not owned.
  std::string signed_bytes, signature;
  SignatureScheme scheme;
  int64_t version = 1;
  std::string issuer, subject;  // In DER. Two names are the same only if their bytes are.
  std::string common_name;      // See Names::common_name.
  Period valid;

  std::string public_key;  // The SubjectPublicKeyInfo in DER.
  KeyType key_type = KeyType::kOther;
  size_t rsa_bits = 0;
  // False if Go verifies no signature with the key, because of its type, size or exponent.
  bool key_is_usable = false;

  // The remaining fields come from the extensions, which count only in version 3.
  std::string key_id, issuer_key_id;
  bool is_ca = false;
  int64_t intermediates_max = -1;  // The path length constraint, or -1.
  bool key_may_sign_certificates = true;
  bool allows_server_use = true, allows_client_use = true;
  std::optional<std::string> encoded_names;  // The extension that `names` comes from.
  NameList names;
  bool constrains_names = false;
  NameList permitted, excluded;
  PolicyFields policies;
  bool has_unknown_critical_extension = false;
};

// Returns the fields of `certificate`, or InvalidArgument if Go would not parse it.
StatusOr<Fields> Parse(const X509& certificate);

}  // namespace mainstay::x509
