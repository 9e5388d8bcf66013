// The names in a certificate, read and matched by the rules of Go's crypto/x509, which etcd uses.
//
// Role        The only reader of these names: for users, allow-lists, host names and the address
//             check of the peer port.
// Threads     Any; all functions are pure.
#pragma once

#include <openssl/types.h>

#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/common/status.h"

namespace mainstay::x509 {

struct Names {
  // The subject's last common name in UTF-8, at its full length. It may contain zero bytes.
  std::string common_name;
  std::vector<std::string> dns;
  std::vector<std::string> addresses;  // in the form of CanonicalAddress()

  // True if an alternative name covers `host`, which is a DNS name or an IP address. The common
  // name never counts. A wildcard stands for exactly the first label.
  bool Cover(std::string_view host) const;
};

// InvalidArgument if a name has a string type or an encoding that Go refuses.
StatusOr<Names> ReadNames(const X509& certificate);

// Subject and issuer for a log line, with unprintable bytes escaped.
std::string Describe(const X509& certificate);

// One spelling for each IP address: "[::ffff:10.0.0.1]" is "10.0.0.1". Nullopt for other text.
std::optional<std::string> CanonicalAddress(std::string_view text);

// True for dot-separated labels of letters, digits, '-' and '_', with or without a final dot.
bool IsHostName(std::string_view text);

// The name that a server on a unix socket must prove: "host" if the file is called "host:port", as
// etcd names its sockets, and "localhost" otherwise.
std::string HostOfSocket(std::string_view path);

}  // namespace mainstay::x509
