#include "base/x509/syntax.h"

#include <algorithm>
#include <cstdint>

#include "absl/strings/ascii.h"
#include "absl/strings/str_replace.h"

#include "base/common/status.h"
#include "base/x509/names.h"

namespace mainstay::x509 {
namespace {

constexpr size_t kNowhere = std::string_view::npos;

// Removes the first `separator` and all that follows from `text`. Returns what has followed it.
std::string_view CutOff(std::string_view& text, char separator) {
  const size_t at = text.find(separator);
  const std::string_view tail = at == kNowhere ? std::string_view() : text.substr(at + 1);
  text = text.substr(0, at);
  return tail;
}

// Returns true if two hexadecimal digits follow each '%'.
bool HasValidEscapes(std::string_view text) {
  for (size_t at = text.find('%'); at != kNowhere; at = text.find('%', at + 1)) {
    const std::string_view digits = text.substr(at + 1, 2);
    if (digits.size() != 2 || !std::ranges::all_of(digits, absl::ascii_isxdigit)) {
      return false;
    }
  }
  return true;
}

bool IsPortOrEmpty(std::string_view text) {
  return text.empty() || (text[0] == ':' && text.find_first_not_of("0123456789", 1) == kNowhere);
}

// Removes the scheme and its colon from `uri`, and returns the scheme in lower case.
std::string TakeScheme(std::string_view& uri) {
  const size_t colon = uri.find(':');
  if (colon == kNowhere || !absl::ascii_isalpha(static_cast<uint8_t>(uri[0])) ||
      !HasOnlyAlnumAnd(uri.substr(0, colon), "+-.")) {
    return {};
  }
  std::string scheme = absl::AsciiStrToLower(ToAbsl(uri.substr(0, colon)));
  uri.remove_prefix(colon + 1);
  return scheme;
}

bool IsHostAndPort(std::string_view text, std::string_view scheme) {
  if (text.starts_with('[')) {
    const size_t close = text.rfind(']');
    if (close == kNowhere || text.rfind('[') != 0) {
      return false;
    }
    std::string_view address = text.substr(1, close - 1);
    const bool empty_zone = address.find('%') + 1 == address.size();
    CutOff(address, '%');
    const bool is_ipv6 = address.find(':') != kNowhere && CanonicalAddress(address);
    return is_ipv6 && !empty_zone && IsPortOrEmpty(text.substr(close + 1));
  }
  // Other schemes may list several hosts with their ports, as the URIs of databases do.
  const size_t colon = scheme == "http" || scheme == "https" ? text.find(':') : text.rfind(':');
  return text.find('[') == kNowhere && (colon == kNowhere || IsPortOrEmpty(text.substr(colon)));
}

std::optional<std::string> HostOfAuthority(std::string_view authority, std::string_view scheme) {
  if (const size_t at = authority.rfind('@'); at != kNowhere) {
    const std::string_view user = authority.substr(0, at);
    if (!HasOnlyAlnumAnd(user, "-._:~!$&'()*+,;=%@") || !HasValidEscapes(user)) {
      return std::nullopt;
    }
    authority.remove_prefix(at + 1);
  }
  // The only character that a domain may escape is the percent sign itself.
  const std::string unescaped = absl::StrReplaceAll(ToAbsl(authority), {{"%25", ""}});
  std::string host = absl::StrReplaceAll(ToAbsl(authority), {{"%25", "%"}});
  if (!HasOnlyAlnumAnd(unescaped, "-._~!$&'()*+,;=:[]<>\"") || !IsHostAndPort(host, scheme) ||
      !IsDomain(host)) {
    return std::nullopt;
  }
  return host;
}

}  // namespace

bool HasOnlyAlnumAnd(std::string_view text, std::string_view others) {
  return std::ranges::all_of(text, [others](char c) {
    return absl::ascii_isalnum(static_cast<uint8_t>(c)) || others.find(c) != kNowhere;
  });
}

bool IsDomain(std::string_view text) {
  const bool empty_label =
      text.starts_with('.') || text.ends_with('.') || text.find("..") != kNowhere;
  return !empty_label && std::ranges::all_of(text, absl::ascii_isgraph);
}

std::optional<Mailbox> ParseMailbox(std::string_view text) {
  const bool quoted = text.starts_with('"');
  const char end_of_local = quoted ? '"' : '@';
  Mailbox out;
  size_t at = quoted ? 1 : 0;
  for (; at < text.size() && text[at] != end_of_local; ++at) {
    const bool escaped = text[at] == '\\';
    if (escaped && ++at == text.size()) {
      return std::nullopt;
    }
    const char c = text[at];
    const bool breaks_quotes = c == '\0' || c == '\r' || c == '\n' || (c == '\t' && !escaped);
    const bool allowed =
        quoted ? !breaks_quotes : escaped || HasOnlyAlnumAnd({&c, 1}, "!#$%&'*+-/=?^_`{|}~.");
    if (!allowed) {
      return std::nullopt;
    }
    out.local += c;
  }
  const std::string_view separator = quoted ? "\"@" : "@";
  const bool empty_word = ("." + out.local + ".").find("..") != kNowhere;
  if (!text.substr(at).starts_with(separator) || (!quoted && empty_word)) {
    return std::nullopt;
  }
  out.domain = absl::AsciiStrToLower(ToAbsl(text.substr(at + separator.size())));
  return IsDomain(out.domain) ? std::optional(out) : std::nullopt;
}

std::optional<std::string> HostOfUri(std::string_view uri) {
  const std::string_view fragment = CutOff(uri, '#');
  if (!HasValidEscapes(fragment) || std::ranges::any_of(uri, absl::ascii_iscntrl)) {
    return std::nullopt;
  }
  CutOff(uri, '?');
  const std::string scheme = TakeScheme(uri);
  if (!scheme.empty() && !uri.starts_with('/')) {
    return "";  // An opaque URI, such as "urn:uuid:1".
  }
  const bool has_authority = uri.starts_with("//") && !(scheme.empty() && uri.starts_with("///"));
  std::string_view first_segment = uri.substr(has_authority ? 2 : 0);
  const std::string_view path = CutOff(first_segment, '/');
  if (!HasValidEscapes(path)) {
    return std::nullopt;
  }
  if (has_authority) {
    return HostOfAuthority(first_segment, scheme);
  }
  if (first_segment.find(':') != kNowhere || !HasValidEscapes(first_segment)) {
    return std::nullopt;
  }
  return "";
}

}  // namespace mainstay::x509
