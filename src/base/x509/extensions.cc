#include "base/x509/extensions.h"

#include <openssl/asn1.h>
#include <openssl/objects.h>

#include <algorithm>
#include <bit>
#include <memory>
#include <set>
#include <vector>

#include "absl/strings/ascii.h"
#include "fmt/format.h"

#include "base/common/check.h"
#include "base/x509/der.h"
#include "base/x509/names.h"
#include "base/x509/syntax.h"

namespace mainstay::x509 {
namespace {

// The tags of the kinds of GeneralName that Go knows.
constexpr uint8_t kMailTag = DerReader::Field(1), kDnsTag = DerReader::Field(2),
                  kUriTag = DerReader::Field(6), kAddressTag = DerReader::Field(7);

// Adds `name` to the list for its kind. Returns false if Go does not know that kind.
bool AddName(const DerReader& name, NameList& out) {
  switch (name.tag()) {
    case kAddressTag:
      out.addresses.emplace_back(name.rest());
      return true;
    case kMailTag:
      out.mail.emplace_back(name.rest());
      break;
    case kDnsTag:
      out.dns.emplace_back(name.rest());
      break;
    case kUriTag:
      out.uris.emplace_back(name.rest());
      break;
    default:
      return false;
  }
  name.Require(std::ranges::all_of(name.rest(), absl::ascii_isascii));
  return true;
}

// Returns false if no name is of a known kind.
bool ReadAlternativeNames(DerReader value, Fields& out) {
  out.encoded_names = value.rest();
  bool any_known = false;
  for (DerReader list = value.Read(DerReader::kSequence); list.More();) {
    any_known = AddName(list.Read(), out.names) || any_known;
  }
  for (const std::string& address : out.names.addresses) {
    value.Require(address.size() == 4 || address.size() == 16);
  }
  for (const std::string& uri : out.names.uris) {
    value.Require(HostOfUri(uri).has_value());
  }
  return any_known;
}

// Returns true if `range` is an IP address and a mask whose ones all precede its zeros.
bool IsAddressRange(std::string_view range) {
  bool in_prefix = true;
  for (const char c : range.substr(range.size() / 2)) {
    const auto byte = static_cast<uint8_t>(c);
    if (std::popcount(byte) != (in_prefix ? std::countl_one(byte) : 0)) {
      return false;
    }
    in_prefix = byte == 0xff;
  }
  return range.size() == 8 || range.size() == 32;
}

// In a constraint, a domain may start with a dot, and then stands only for its subdomains.
bool IsDomainConstraint(std::string_view text) {
  return text.starts_with('.') ? text.size() > 1 && IsDomain(text.substr(1)) : IsDomain(text);
}

// Returns false if a constraint is of an unknown kind.
bool ReadSubtrees(DerReader list, NameList& out) {
  bool all_known = true;
  while (list.More()) {
    all_known = AddName(list.Read(DerReader::kSequence).Read(), out) && all_known;
  }
  list.Require(std::ranges::all_of(out.addresses, IsAddressRange));
  list.Require(std::ranges::all_of(out.dns, IsDomainConstraint));
  for (const std::string& mail : out.mail) {
    const bool is_mailbox = mail.find('@') != std::string::npos;
    list.Require(is_mailbox ? ParseMailbox(mail).has_value() : IsDomainConstraint(mail));
  }
  for (const std::string& host : out.uris) {
    const bool is_address = !host.starts_with('[') && CanonicalAddress(host);
    list.Require(!is_address && IsDomainConstraint(host));
  }
  return all_known;
}

// Returns false if a constraint is of an unknown kind.
bool ReadNameConstraints(DerReader value, Fields& out) {
  DerReader lists = value.Read(DerReader::kSequence);
  const DerReader permitted = lists.ReadOptional(DerReader::NestedField(0));
  const DerReader excluded = lists.ReadOptional(DerReader::NestedField(1));
  value.Require(!value.More() && !lists.More());
  value.Require(permitted.More() || excluded.More());
  out.constrains_names = true;
  const bool permitted_known = ReadSubtrees(permitted, out.permitted);
  return ReadSubtrees(excluded, out.excluded) && permitted_known;
}

void ReadKeyUsage(DerReader value, Fields& out) {
  constexpr uint8_t kCertificateSigning = 0x04, kNinthUsage = 0x80;
  std::string bits(value.ReadBits(/*whole_bytes=*/false));
  bits.resize(2);
  // An extension that sets none of the nine defined usages restricts nothing.
  const bool restricts = bits[0] != 0 || (bits[1] & kNinthUsage) != 0;
  out.key_may_sign_certificates = !restricts || (bits[0] & kCertificateSigning) != 0;
}

void ReadExtendedKeyUsage(DerReader list, Fields& out) {
  out.allows_server_use = out.allows_client_use = !list.More();
  while (list.More()) {
    const int usage = NidOf(list.ReadOid());
    out.allows_server_use |= usage == NID_anyExtendedKeyUsage || usage == NID_server_auth;
    out.allows_client_use |= usage == NID_anyExtendedKeyUsage || usage == NID_client_auth;
  }
}

void ReadBasicConstraints(DerReader fields, Fields& out) {
  out.is_ca = fields.ReadFlag();
  if (fields.NextIs(DerReader::kInteger)) {
    out.intermediates_max = fields.ReadInteger();
    fields.Require(out.intermediates_max >= 0);
  }
}

void ReadPolicies(DerReader list, PolicyFields& out) {
  while (list.More()) {
    const std::string_view policy = list.Read(DerReader::kSequence).ReadOid(SIZE_MAX);
    list.Require(out.asserted.emplace(policy).second);
  }
}

void ReadPolicyMappings(DerReader list, PolicyFields& out) {
  while (list.More()) {
    DerReader mapping = list.Read(DerReader::kSequence);
    const std::string_view from = mapping.Read(DerReader::kOid).rest();
    out.mappings.emplace_back(from, mapping.Read(DerReader::kOid).rest());
  }
}

void ReadPolicyConstraints(DerReader fields, PolicyFields& out) {
  if (fields.NextIs(DerReader::Field(0))) {
    out.require_explicit = fields.ReadInteger(DerReader::Field(0));
  }
  if (fields.NextIs(DerReader::Field(1))) {
    out.inhibit_mapping = fields.ReadInteger(DerReader::Field(1));
  }
}

// Nothing is fetched from the URLs in the next two extensions, but they must be well-formed.
void CheckDistributionPoints(DerReader list) {
  while (list.More()) {
    DerReader point = list.Read(DerReader::kSequence);
    if (point.NextIs(DerReader::NestedField(0))) {
      for (DerReader urls = point.Read().Read(DerReader::NestedField(0)); urls.NextIs(kUriTag);) {
        urls.Read();
      }
    }
  }
}

void CheckAuthorityAccess(DerReader list) {
  while (list.More()) {
    DerReader access = list.Read(DerReader::kSequence);
    access.ReadOid();
    access.ReadOptional(kUriTag);
  }
}

// Reads one extension into `out`. Returns false if Go does not understand all that it demands.
bool ReadExtension(int nid, bool critical, DerReader value, Fields& out) {
  const auto sequence = [&value] { return value.Read(DerReader::kSequence); };
  switch (nid) {
    case NID_subject_alt_name:
      return ReadAlternativeNames(value, out);
    case NID_name_constraints:
      return ReadNameConstraints(value, out);
    case NID_key_usage:
      ReadKeyUsage(value, out);
      return true;
    case NID_ext_key_usage:
      ReadExtendedKeyUsage(sequence(), out);
      return true;
    case NID_basic_constraints:
      ReadBasicConstraints(sequence(), out);
      return true;
    case NID_subject_key_identifier:
      value.Require(!critical);
      out.key_id = value.Read(DerReader::kOctetString).rest();
      return true;
    case NID_authority_key_identifier:  // The issuer's name and serial number may follow.
      value.Require(!critical);
      out.issuer_key_id = sequence().ReadOptional(DerReader::Field(0)).rest();
      return true;
    case NID_certificate_policies:
      ReadPolicies(sequence(), out.policies);
      return true;
    case NID_policy_mappings:
      ReadPolicyMappings(sequence(), out.policies);
      return true;
    case NID_policy_constraints:
      ReadPolicyConstraints(sequence(), out.policies);
      return true;
    case NID_inhibit_any_policy:
      out.policies.inhibit_any = value.ReadInteger();
      return true;
    case NID_crl_distribution_points:
      CheckDistributionPoints(sequence());
      return true;
    case NID_info_access:
      value.Require(!critical);
      CheckAuthorityAccess(sequence());
      return true;
    default:
      return false;
  }
}

}  // namespace

int NidOf(std::string_view oid) {
  if (oid.empty()) {
    return NID_undef;
  }
  std::vector<unsigned char> bytes(oid.begin(), oid.end());
  const std::unique_ptr<ASN1_OBJECT, decltype(&ASN1_OBJECT_free)> object(
      ASN1_OBJECT_create(NID_undef, bytes.data(), static_cast<int>(bytes.size()), nullptr, nullptr),
      ASN1_OBJECT_free);
  MS_CHECK(object != nullptr);
  return OBJ_obj2nid(object.get());
}

Status ReadExtensions(std::string_view list, Fields& out) {
  bool failed = false;
  std::set<std::string_view> seen;
  for (DerReader extensions(list, &failed); extensions.More();) {
    DerReader extension = extensions.Read(DerReader::kSequence);
    const std::string_view oid = extension.ReadOid();
    const bool critical = extension.ReadFlag();
    const DerReader value = extension.Read(DerReader::kOctetString);
    if (failed) {
      return InvalidArgument("x509: malformed extension");
    }
    const int nid = NidOf(oid);
    if (!seen.insert(oid).second) {
      return InvalidArgument(
          fmt::format("x509: certificate contains duplicate extension ({})", OBJ_nid2sn(nid)));
    }
    const bool understood = ReadExtension(nid, critical, value, out);
    if (failed) {
      return InvalidArgument(fmt::format("x509: invalid extension {}", OBJ_nid2sn(nid)));
    }
    out.has_unknown_critical_extension |= critical && !understood;
  }
  return absl::OkStatus();
}

}  // namespace mainstay::x509
