#include "base/x509/constraints.h"

#include <algorithm>
#include <optional>
#include <set>
#include <string_view>
#include <vector>

#include "absl/strings/escaping.h"
#include "absl/strings/match.h"
#include "fmt/format.h"

#include "base/x509/names.h"
#include "base/x509/syntax.h"

namespace mainstay::x509 {
namespace {

// A wildcard must lie within a permitted domain, but is already excluded if it overlaps with an
// excluded one. For example, a CA that excludes a.example may not issue *.example.
enum class Match : uint8_t { kWithin, kOverlapping };

std::string_view WithoutFirstLabel(std::string_view domain) {
  return domain.substr(std::min(domain.find('.'), domain.size()));
}

bool DomainMatches(std::string_view name, std::string_view constraint, Match match) {
  if (match == Match::kOverlapping && name.starts_with('*')) {
    const std::string_view parent = WithoutFirstLabel(name);
    if (!parent.empty() &&
        absl::EqualsIgnoreCase(ToAbsl(parent), ToAbsl(WithoutFirstLabel(constraint)))) {
      return true;
    }
  }
  if (!absl::EndsWithIgnoreCase(ToAbsl(name), ToAbsl(constraint))) {
    return false;
  }
  const std::string_view labels_before = name.substr(0, name.size() - constraint.size());
  const bool whole_labels =
      labels_before.empty() || labels_before.ends_with('.') || constraint.starts_with('.');
  return constraint.empty() || whole_labels;
}

bool MailMatches(const Mailbox& mailbox, std::string_view constraint, Match match) {
  const bool names_one_mailbox = constraint.find('@') != std::string_view::npos;
  return names_one_mailbox ? ParseMailbox(constraint) == mailbox
                           : DomainMatches(mailbox.domain, constraint, match);
}

// An IPv4-mapped IPv6 address lies only in a range of such addresses.
// REQUIRES: `range` is an address and a mask of the size of `address`.
bool RangeHas(std::string_view range, std::string_view address) {
  for (size_t i = 0; i < address.size(); ++i) {
    if (((address[i] ^ range[i]) & range[address.size() + i]) != 0) {
      return false;
    }
  }
  return IsMappedIpv4(address) == IsMappedIpv4(range);
}

bool RangeHasRange(std::string_view outer, std::string_view inner) {
  const std::string_view first = inner.substr(0, inner.size() / 2);
  std::string last(first);
  for (size_t i = 0; i < last.size(); ++i) {
    last[i] = static_cast<char>(last[i] | ~inner[last.size() + i]);
  }
  return RangeHas(outer, first) && RangeHas(outer, last);
}

// Like Go, this asks only the outermost range that starts nearest below `address`. That differs from
// asking all ranges if one is IPv4-mapped, or if its address has bits outside its mask.
bool IsInRanges(const std::vector<std::string>& ranges, std::string_view address) {
  std::set<std::string_view> sorted;
  for (const std::string& range : ranges) {
    if (range.size() == 2 * address.size()) {
      sorted.insert(range);
    }
  }
  std::string_view nearest;
  for (const std::string_view range : sorted) {
    const bool starts_below = range.substr(0, address.size()) <= address;
    if (nearest.empty() || (starts_below && !RangeHasRange(nearest, range))) {
      nearest = range;
    }
  }
  return !nearest.empty() && RangeHas(nearest, address);
}

// Returns the domain of a URI, or nullopt if it has none that a constraint could match.
std::optional<std::string> DomainOfUri(std::string_view uri) {
  const std::string host = HostOfUri(uri).value_or("");
  if (host.empty() || host.starts_with('[')) {
    return std::nullopt;
  }
  const size_t colon = host.find(':');
  const bool odd_port = colon != std::string::npos &&
                        (colon != host.rfind(':') || host.find(']') != std::string::npos);
  std::string domain = host.substr(0, colon);
  if (odd_port || CanonicalAddress(domain) || !IsDomain(domain)) {
    return std::nullopt;
  }
  return domain;
}

// An empty list of permitted names permits every name of its kind.
template <typename Name, typename Matches>
bool IsAllowed(const Name& name,
               const std::vector<std::string>& permitted,
               const std::vector<std::string>& excluded,
               Matches matches) {
  const auto is_in = [&](const std::vector<std::string>& constraints, Match match) {
    return std::ranges::any_of(constraints,
                               [&](const std::string& one) { return matches(name, one, match); });
  };
  return (permitted.empty() || is_in(permitted, Match::kWithin)) &&
         !is_in(excluded, Match::kOverlapping);
}

// A CA with any name constraint also forbids malformed names of every kind.
std::string ForbiddenName(const NameList& names, const Fields& ca) {
  const auto describe = [](std::string_view kind, std::string_view name) {
    return fmt::format("{} \"{}\" is not permitted", kind,
                       absl::CHexEscape(ToAbsl(name.substr(0, 256))));
  };
  for (const std::string& address : names.addresses) {
    const bool permitted =
        ca.permitted.addresses.empty() || IsInRanges(ca.permitted.addresses, address);
    if (!permitted || IsInRanges(ca.excluded.addresses, address)) {
      return describe("IP address", AddressText(address));
    }
  }
  for (const std::string& dns : names.dns) {
    if (!IsDomain(dns) || !IsAllowed(dns, ca.permitted.dns, ca.excluded.dns, DomainMatches)) {
      return describe("DNS name", dns);
    }
  }
  for (const std::string& uri : names.uris) {
    const std::optional<std::string> domain = DomainOfUri(uri);
    if (!domain || !IsAllowed(*domain, ca.permitted.uris, ca.excluded.uris, DomainMatches)) {
      return describe("URI", uri);
    }
  }
  for (const std::string& mail : names.mail) {
    const std::optional<Mailbox> mailbox = ParseMailbox(mail);
    if (!mailbox || !IsAllowed(*mailbox, ca.permitted.mail, ca.excluded.mail, MailMatches)) {
      return describe("email address", mail);
    }
  }
  return {};
}

using PolicySet = std::set<std::string_view>;
constexpr std::string_view kAnyPolicy("\x55\x1d\x20\x00", 4);  // The OID 2.5.29.32.0.

// Returns those of the `inherited` policies that a certificate continues.
PolicySet ContinuedPolicies(const PolicySet& inherited, const PolicyFields& own, bool any_counts) {
  PolicySet out;
  for (const std::string& policy : own.asserted) {
    if (policy == kAnyPolicy) {
      if (any_counts) {
        out.insert(inherited.begin(), inherited.end());
      }
    } else if (inherited.contains(policy) || inherited.contains(kAnyPolicy)) {
      out.insert(policy);
    }
  }
  return out;
}

// Returns the policies that a CA hands down. If mapping is forbidden, a mapped policy ends here.
PolicySet MappedPolicies(const PolicySet& held, const PolicyFields& ca, bool may_map) {
  PolicySet out = held;
  for (const auto& [from, to] : ca.mappings) {
    out.erase(from);
  }
  for (const auto& [from, to] : ca.mappings) {
    if (may_map && (held.contains(from) || held.contains(kAnyPolicy))) {
      out.insert(to);
    }
  }
  return out;
}

// Counts the certificates that may follow before a rule about policies applies.
class Countdown {
 public:
  bool ended() const { return left_ == 0; }
  // Passes one certificate, which may set a lower limit. A negative limit is none.
  void Pass(bool counts, int64_t limit) {
    left_ -= counts && left_ > 0 ? 1 : 0;
    left_ = limit >= 0 ? std::min(left_, limit) : left_;
  }

 private:
  int64_t left_ = INT64_MAX;
};

}  // namespace

std::string BrokenNameConstraint(std::span<const Fields* const> chain) {
  for (size_t ca = 1; ca < chain.size(); ++ca) {
    for (size_t below = 0; below < ca && chain[ca]->constrains_names; ++below) {
      if (std::string name = ForbiddenName(chain[below]->names, *chain[ca]); !name.empty()) {
        return name;
      }
    }
  }
  return {};
}

// The RFC builds a tree of policies. A TLS connection asks for no particular policy, so it only
// matters whether a branch reaches the leaf. The set of the branches' ends is enough for that.
bool SatisfiesPolicies(std::span<const Fields* const> chain) {
  if (chain.size() == 1) {
    return true;
  }
  PolicySet policies = {kAnyPolicy};
  Countdown policy_optional, mapping_allowed, any_allowed;
  bool all_assert_policies = true;
  for (size_t i = chain.size() - 2; i > 0; --i) {
    const PolicyFields& ca = chain[i]->policies;
    const bool self_issued = chain[i]->issuer == chain[i]->subject;
    all_assert_policies = all_assert_policies && !ca.asserted.empty();
    const bool maps_any_policy = std::ranges::any_of(ca.mappings, [](const auto& mapping) {
      return mapping.first == kAnyPolicy || mapping.second == kAnyPolicy;
    });
    if (maps_any_policy && all_assert_policies && !mapping_allowed.ended()) {
      return false;
    }
    policies = ContinuedPolicies(policies, ca, !any_allowed.ended() || self_issued);
    policies = MappedPolicies(policies, ca, !mapping_allowed.ended());
    policy_optional.Pass(!self_issued, ca.require_explicit);
    mapping_allowed.Pass(!self_issued, ca.inhibit_mapping);
    any_allowed.Pass(!self_issued, ca.inhibit_any);
  }
  const PolicyFields& leaf = chain[0]->policies;
  policy_optional.Pass(true, leaf.require_explicit);
  return !policy_optional.ended() ||
         !ContinuedPolicies(policies, leaf, !any_allowed.ended()).empty();
}

}  // namespace mainstay::x509
