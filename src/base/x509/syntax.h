// Checks the syntax of the domains, mail addresses and URIs in a certificate. Each function accepts
// what Go's crypto/x509 accepts. All functions are thread-safe.
#pragma once

#include <optional>
#include <string>
#include <string_view>

namespace mainstay::x509 {

// Returns true if `text` has only ASCII letters, digits and the characters of `others`.
bool HasOnlyAlnumAnd(std::string_view text, std::string_view others);

// Returns true if `text` is empty, or consists of dot-separated labels of visible ASCII characters.
bool IsDomain(std::string_view text);

struct Mailbox {
  std::string local;   // The part before the '@', without quotes and escapes.
  std::string domain;  // In lower case.
  bool operator==(const Mailbox&) const = default;
};
// Splits a mail address (RFC 2821). Returns nullopt if it is malformed.
std::optional<Mailbox> ParseMailbox(std::string_view text);

// Returns the host of a URI with its port, or an empty string if the URI has no host. Returns
// nullopt if the URI is malformed.
std::optional<std::string> HostOfUri(std::string_view uri);

}  // namespace mainstay::x509
