// Files with certificates, keys and revocation lists.
//
// Threads     Any.
// Errors      InvalidArgument with the path and the reason, in Go's words where it has them.
// Limits      A file has at most 64 MiB.
#pragma once

#include <openssl/types.h>

#include <memory>
#include <set>
#include <string>
#include <vector>

#include "base/common/status.h"

namespace mainstay::x509 {

using Certificate = std::shared_ptr<X509>;

struct File {
  std::string path;
  std::string bytes;
  bool operator==(const File&) const = default;
};
// An empty path gives an empty File.
StatusOr<File> ReadFile(const std::string& path);

// All certificates of a PEM file, in order. A file without one is an error.
StatusOr<std::vector<Certificate>> ParseCertificates(const File& file);

struct KeyPair {
  std::vector<Certificate> chain;  // leaf first
  std::shared_ptr<EVP_PKEY> key;   // matches the leaf
};
// Refuses an encrypted key instead of asking for its pass phrase.
StatusOr<KeyPair> ParseKeyPair(const File& certificates, const File& key);

// Returns the revoked serial numbers, in the form of SerialText(). The file holds one revocation
// list in DER, or one or more in PEM. A file without a list, or with a truncated one, is an error.
StatusOr<std::set<std::string>> ParseRevokedSerials(const File& file);
// Lower-case hexadecimal.
std::string SerialText(const ASN1_INTEGER& serial);

}  // namespace mainstay::x509
