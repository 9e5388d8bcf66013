#include "base/x509/names.h"

#include <arpa/inet.h>
#include <openssl/x509v3.h>

#include <algorithm>
#include <array>
#include <cstdint>
#include <memory>

#include "absl/strings/ascii.h"
#include "absl/strings/match.h"
#include "fmt/format.h"

#include "base/common/utf8.h"

namespace mainstay::x509 {
namespace {

std::string_view BytesOf(const ASN1_STRING* text) {
  return {reinterpret_cast<const char*>(ASN1_STRING_get0_data(text)),
          static_cast<size_t>(ASN1_STRING_length(text))};
}

bool IsAscii(std::string_view text) {
  return std::all_of(text.begin(), text.end(), absl::ascii_isascii);
}

bool HasOnlyAlnumAnd(std::string_view text, std::string_view others) {
  return std::all_of(text.begin(), text.end(), [others](char c) {
    return absl::ascii_isalnum(static_cast<uint8_t>(c)) || others.find(c) != std::string_view::npos;
  });
}

// Converts an ASN.1 BMPString (big-endian UCS-2) to UTF-8. Like Go, it drops one trailing zero
// character and rejects surrogates and noncharacters.
std::optional<std::string> DecodeBmp(std::string_view bytes) {
  if (bytes.size() % 2 != 0) {
    return std::nullopt;
  }
  if (bytes.ends_with(std::string_view("\0\0", 2))) {
    bytes.remove_suffix(2);
  }
  std::string out;
  for (size_t i = 0; i < bytes.size(); i += 2) {
    const uint32_t c = 256U * static_cast<uint8_t>(bytes[i]) + static_cast<uint8_t>(bytes[i + 1]);
    if (c >= 0xfffe || (c >= 0xfdd0 && c <= 0xfdef) || (c >= 0xd800 && c <= 0xdfff)) {
      return std::nullopt;
    }
    AppendUtf8(&out, c);
  }
  return out;
}

std::optional<std::string> DecodeAttribute(const ASN1_STRING* value) {
  const std::string_view bytes = BytesOf(value);
  const auto if_valid = [bytes](bool valid) {
    return valid ? std::optional<std::string>(bytes) : std::nullopt;
  };
  switch (ASN1_STRING_type(value)) {
    case V_ASN1_UTF8STRING:
      return if_valid(ValidUtf8(bytes));
    case V_ASN1_PRINTABLESTRING:
      return if_valid(HasOnlyAlnumAnd(bytes, " '()+,-./:=?*&"));
    case V_ASN1_IA5STRING:
      return if_valid(IsAscii(bytes));
    case V_ASN1_NUMERICSTRING:
      return if_valid(bytes.find_first_not_of("0123456789 ") == std::string_view::npos);
    case V_ASN1_BMPSTRING:
      return DecodeBmp(bytes);
    case V_ASN1_T61STRING: {  // Like Go, decode a T61String as Latin-1.
      std::string out;
      for (const char c : bytes) {
        AppendUtf8(&out, static_cast<uint8_t>(c));
      }
      return out;
    }
    default:
      return std::nullopt;
  }
}

// Formats a binary IP address as text. REQUIRES: `bytes` is 4 or 16 bytes long.
std::string AddressText(std::string_view bytes) {
  constexpr std::string_view kIpv4InIpv6("\0\0\0\0\0\0\0\0\0\0\xff\xff", 12);
  if (bytes.starts_with(kIpv4InIpv6)) {
    bytes.remove_prefix(kIpv4InIpv6.size());
  }
  std::array<char, INET6_ADDRSTRLEN> text{};
  ::inet_ntop(bytes.size() == 4 ? AF_INET : AF_INET6, bytes.data(), text.data(), text.size());
  return text.data();
}

Status ReadAlternativeNames(const X509& certificate, Names* out) {
  constexpr int kAbsent = -1;
  int found = 0;
  const std::unique_ptr<GENERAL_NAMES, decltype(&GENERAL_NAMES_free)> all(
      static_cast<GENERAL_NAMES*>(
          X509_get_ext_d2i(&certificate, NID_subject_alt_name, &found, nullptr)),
      GENERAL_NAMES_free);
  if (all == nullptr && found != kAbsent) {
    return InvalidArgument("x509: invalid subject alternative names");
  }
  for (int i = 0; i < sk_GENERAL_NAME_num(all.get()); ++i) {
    const GENERAL_NAME& name = *sk_GENERAL_NAME_value(all.get(), i);
    if (name.type == GEN_DNS) {
      if (!IsAscii(out->dns.emplace_back(BytesOf(name.d.dNSName)))) {
        return InvalidArgument("x509: SAN dNSName is malformed");
      }
    } else if (name.type == GEN_IPADD) {
      const std::string_view bytes = BytesOf(name.d.iPAddress);
      if (bytes.size() != 4 && bytes.size() != 16) {
        return InvalidArgument(
            fmt::format("x509: cannot parse IP address of length {}", bytes.size()));
      }
      out->addresses.push_back(AddressText(bytes));
    }
  }
  return absl::OkStatus();
}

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

StatusOr<Names> ReadNames(const X509& certificate) {
  Names out;
  const X509_NAME* const subject = X509_get_subject_name(&certificate);
  for (int i = 0; i < X509_NAME_entry_count(subject); ++i) {
    const X509_NAME_ENTRY* const entry = X509_NAME_get_entry(subject, i);
    const ASN1_STRING* const value = X509_NAME_ENTRY_get_data(entry);
    std::optional<std::string> text = DecodeAttribute(value);
    if (!text) {
      return InvalidArgument(
          fmt::format("x509: invalid RDNSequence: invalid attribute value of type {}",
                      ASN1_tag2str(ASN1_STRING_type(value))));
    }
    if (OBJ_obj2nid(X509_NAME_ENTRY_get_object(entry)) == NID_commonName) {
      out.common_name = *std::move(text);
    }
  }
  MS_RETURN_IF_ERROR(ReadAlternativeNames(certificate, &out));
  return out;
}

std::string Describe(const X509& certificate) {
  return fmt::format("subject {}; issuer {}",
                     DistinguishedNameText(X509_get_subject_name(&certificate)),
                     DistinguishedNameText(X509_get_issuer_name(&certificate)));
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
