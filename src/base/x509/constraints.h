// Checks the limits that a CA sets for the certificates below it, by the rules of Go's crypto/x509.
//
// Role        Each function takes a chain from the leaf to the trust anchor, whose signatures have
//             been verified. Only a trusted CA can therefore make them expensive.
// Threads     All functions are thread-safe.
#pragma once

#include <span>
#include <string>

#include "base/x509/parse.h"

namespace mainstay::x509 {

// Returns which alternative name in the chain breaks a name constraint of a CA above it, or an
// empty string. Subjects and common names are not constrained.
std::string BrokenNameConstraint(std::span<const Fields* const> chain);

// Returns false if a certificate demands a policy that holds for the whole chain, and there is none
// (RFC 5280, section 6.1). The trust anchor's own policy extensions are ignored.
bool SatisfiesPolicies(std::span<const Fields* const> chain);

}  // namespace mainstay::x509
