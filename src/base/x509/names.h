// Reads the names in a certificate and matches host names against them. It follows the rules of
// Go's crypto/x509 package, which etcd uses.
//
// Role        All checks of certificate names use this code: certificate-based authentication, the
//             lists of allowed names, host name verification, and the check of a peer's IP address.
// Threads     All functions are thread-safe.
#pragma once

#include <openssl/types.h>

#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/common/status.h"

namespace mainstay::x509 {

struct Fields;

struct Names {
  // The subject's common name in UTF-8. If the subject has several, this is the last one. The
  // string may contain NUL characters.
  std::string common_name;
  std::vector<std::string> dns;  // The DNS subject alternative names.
  // The IP subject alternative names, formatted by CanonicalAddress().
  std::vector<std::string> addresses;

  // Returns true if a subject alternative name matches `host`, which is a DNS name or an IP
  // address. The common name is never used. A wildcard is allowed only as the first label, as in
  // "*.example.com", and matches exactly one label.
  bool Cover(std::string_view host) const;
};

// Returns the certificate's names. Returns InvalidArgument if Go would not parse the certificate.
StatusOr<Names> ReadNames(const X509& certificate);
// Returns the names of a certificate that has been parsed already.
Names NamesOf(const Fields& fields);

// Returns the certificate's subject and issuer for a log message, with unprintable bytes escaped.
std::string Describe(const X509& certificate);

// Returns true if `bytes` starts with a binary IPv6 address that stands for an IPv4 address.
bool IsMappedIpv4(std::string_view bytes);
// Returns the canonical spelling of a binary IP address. REQUIRES: `bytes` is 4 or 16 bytes long.
std::string AddressText(std::string_view bytes);

// Returns the canonical spelling of an IP address. For example, "[::ffff:10.0.0.1]" becomes
// "10.0.0.1". Returns nullopt if `text` is not an IP address.
std::optional<std::string> CanonicalAddress(std::string_view text);

// Returns true if `text` consists of dot-separated labels of letters, digits, '-' and '_'. A
// trailing dot is allowed.
bool IsHostName(std::string_view text);

// Returns the host name that a client should expect in the certificate of the server at the Unix
// socket `path`. If the socket file is named "host:port", as in etcd, the result is the host part.
// Otherwise the result is "localhost".
std::string HostOfSocket(std::string_view path);

}  // namespace mainstay::x509
