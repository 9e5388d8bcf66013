#include "base/x509/names.h"

#include <arpa/inet.h>
#include <openssl/x509.h>

#include <algorithm>
#include <array>
#include <memory>

#include "absl/strings/match.h"
#include "fmt/format.h"

#include "base/x509/parse.h"
#include "base/x509/syntax.h"

namespace mainstay::x509 {
namespace {

constexpr std::string_view kIpv4InIpv6("\0\0\0\0\0\0\0\0\0\0\xff\xff", 12);

bool DnsNameCovers(std::string_view pattern, std::string_view host) {
  const bool wildcard = pattern.starts_with("*.");
  // Wildcards and trailing dots only apply to well-formed host names. Other strings are compared
  // literally, ignoring case.
  if (IsHostName(host) && IsHostName(pattern.substr(wildcard ? 2 : 0)) && !pattern.ends_with('.')) {
    host.remove_suffix(host.ends_with('.') ? 1 : 0);
    if (wildcard) {
      pattern.remove_prefix(1);
      host.remove_prefix(std::min(host.find('.'), host.size()));
    }
  }
  return !host.empty() && host != "." && absl::EqualsIgnoreCase(ToAbsl(pattern), ToAbsl(host));
}

std::string DistinguishedNameText(const X509_NAME* name) {
  const std::unique_ptr<BIO, decltype(&BIO_free)> bio(BIO_new(BIO_s_mem()), BIO_free);
  X509_NAME_print_ex(bio.get(), name, 0, XN_FLAG_RFC2253);
  // Truncate the name, so that an untrusted certificate cannot produce huge log lines.
  std::array<char, 256> text{};
  BIO_read(bio.get(), text.data(), text.size() - 1);
  return text.data();
}

}  // namespace

bool Names::Cover(std::string_view host) const {
  if (const std::optional<std::string> address = CanonicalAddress(host)) {
    return std::find(addresses.begin(), addresses.end(), *address) != addresses.end();
  }
  return std::any_of(dns.begin(), dns.end(),
                     [host](const std::string& name) { return DnsNameCovers(name, host); });
}

Names NamesOf(const Fields& fields) {
  Names out{.common_name = fields.common_name, .dns = fields.names.dns, .addresses = {}};
  for (const std::string& address : fields.names.addresses) {
    out.addresses.push_back(AddressText(address));
  }
  return out;
}

StatusOr<Names> ReadNames(const X509& certificate) {
  MS_ASSIGN_OR_RETURN(const Fields fields, Parse(certificate));
  return NamesOf(fields);
}

std::string Describe(const X509& certificate) {
  return fmt::format("subject {}; issuer {}",
                     DistinguishedNameText(X509_get_subject_name(&certificate)),
                     DistinguishedNameText(X509_get_issuer_name(&certificate)));
}

bool IsMappedIpv4(std::string_view bytes) {
  return bytes.starts_with(kIpv4InIpv6);
}

std::string AddressText(std::string_view bytes) {
  bytes.remove_prefix(IsMappedIpv4(bytes) ? kIpv4InIpv6.size() : 0);
  std::array<char, INET6_ADDRSTRLEN> text{};
  ::inet_ntop(bytes.size() == 4 ? AF_INET : AF_INET6, bytes.data(), text.data(), text.size());
  return text.data();
}

std::optional<std::string> CanonicalAddress(std::string_view text) {
  if (text.starts_with('[') && text.ends_with(']')) {
    text = text.substr(1, text.size() - 2);
  }
  const bool v6 = text.find(':') != std::string_view::npos;
  std::array<char, 16> bytes{};
  if (text.find('\0') != std::string_view::npos ||
      ::inet_pton(v6 ? AF_INET6 : AF_INET, std::string(text).c_str(), bytes.data()) != 1) {
    return std::nullopt;
  }
  return AddressText({bytes.data(), v6 ? 16U : 4U});
}

bool IsHostName(std::string_view text) {
  return !text.empty() && HasOnlyAlnumAnd(text, "-_.") && text[0] != '.' && text[0] != '-' &&
         text.find("..") == std::string_view::npos && text.find(".-") == std::string_view::npos;
}

std::string HostOfSocket(std::string_view path) {
  const std::string_view file = path.substr(path.rfind('/') + 1);
  const size_t colon = file.rfind(':');
  return std::string(colon == std::string_view::npos ? "localhost" : file.substr(0, colon));
}

}  // namespace mainstay::x509
