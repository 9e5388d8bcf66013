#include "base/common/url.h"

#include <arpa/inet.h>

#include <algorithm>

#include "absl/strings/ascii.h"
#include "fmt/format.h"

#include "base/common/text.h"

namespace mainstay {
namespace {

// Returns the length of the scheme without its colon, or 0 if the URL has no scheme.
size_t SchemeLength(std::string_view url) {
  const auto end = std::find_if_not(url.begin(), url.end(), [](unsigned char c) {
    return absl::ascii_isalnum(c) || c == '+' || c == '-' || c == '.';
  });
  const bool found =
      end != url.end() && *end == ':' && absl::ascii_isalpha(static_cast<unsigned char>(url[0]));
  return found ? static_cast<size_t>(end - url.begin()) : 0;
}

// Splits parts->location into userinfo, host, port, path, and query and fragment, and stores them
// in `*parts`.
void SplitLocation(UrlParts* parts) {
  std::string_view rest = parts->location;
  const auto consume_until = [&rest](std::string_view delimiters) {
    const std::string_view consumed = rest.substr(0, rest.find_first_of(delimiters));
    rest.remove_prefix(consumed.size());
    return consumed;
  };
  if (parts->has_authority) {
    parts->host_port = consume_until("/?#");
    if (const size_t at = parts->host_port.rfind('@'); at != std::string_view::npos) {
      parts->userinfo = parts->host_port.substr(0, at);
      parts->host_port.remove_prefix(at + 1);
    }
    const auto [host, port] = SplitHostPort(parts->host_port);
    const bool bracketed = host.starts_with('[') && host.ends_with(']');
    parts->host = bracketed ? host.substr(1, host.size() - 2) : host;
    parts->port = port;
  }
  parts->path = consume_until("?#");
  parts->query_and_fragment = rest;
}

// Returns true if Go's net.SplitHostPort accepts the text and the port has only digits.
bool IsHostPort(std::string_view host_port) {
  const auto [host, port] = SplitHostPort(host_port);
  if (host == host_port || port.find_first_not_of("0123456789") != port.npos) {
    return false;
  }
  return host.starts_with('[') ? host.find(']') == host.size() - 1
                               : host.find_first_of(":[]") == host.npos;
}

// Returns true if every '%' in `text` is followed by two hex digits. If `is_host` is set, also
// applies Go's rule for hosts: an escape must be "%25" or encode a non-ASCII byte.
bool HasValidEscapes(std::string_view text, bool is_host = false) {
  for (size_t at = text.find('%'); at != text.npos; at = text.find('%', at + 1)) {
    const std::string_view digits = text.substr(at + 1, 2);
    const std::optional<unsigned> byte = ToInteger<unsigned>(digits, 16);
    if (digits.size() < 2 || !byte || (is_host && *byte < 0x80 && *byte != '%')) {
      return false;
    }
  }
  return true;
}

// Returns true if Go's net/url accepts the host, which may have a port.
bool GoAcceptsHost(std::string_view host) {
  if (host.find_first_of("\\^`{|}") != host.npos || host.find('[', 1) != host.npos ||
      !HasValidEscapes(host, /*is_host=*/true)) {
    return false;
  }
  size_t name_end = std::min(host.rfind(':'), host.size());
  if (host.starts_with('[')) {
    const size_t bracket = host.rfind(']');
    const std::string_view literal = host.substr(1, bracket - 1);
    const size_t zone = literal.find("%25");
    in6_addr address;
    if (bracket == host.npos || (zone != literal.npos && zone + 3 == literal.size()) ||
        ::inet_pton(AF_INET6, std::string(literal.substr(0, zone)).c_str(), &address) != 1) {
      return false;
    }
    name_end = bracket + 1;
  }
  const std::string_view port = host.substr(name_end);
  return port.empty() || (port[0] == ':' && port.find_first_not_of("0123456789", 1) == port.npos);
}

// Returns true if Go's net/url accepts the part of the URL after the scheme. Like Go, this does not
// check percent-escapes in the query, or in a path that has no leading slash.
bool GoAcceptsLocation(const UrlParts& parts) {
  const std::string_view user = parts.userinfo.value_or("");
  const auto allowed_in_user = [](char c) {
    return absl::ascii_isalnum(static_cast<unsigned char>(c)) ||
           std::string_view("-._:~!$&'()*+,;=%@").find(c) != std::string_view::npos;
  };
  const std::string_view end = parts.query_and_fragment;
  const std::string_view fragment = end.substr(std::min(end.find('#'), end.size()));
  return std::all_of(user.begin(), user.end(), allowed_in_user) && HasValidEscapes(user) &&
         GoAcceptsHost(parts.host_port) &&
         (!parts.path.starts_with('/') || HasValidEscapes(parts.path)) && HasValidEscapes(fragment);
}

// Returns true if an HTTP URL is acceptable in a command-line flag. The URL must have a port, and
// no password, query or fragment. A query or fragment is tolerated after a path, because CheckUrl()
// then rejects the path with a more specific error.
bool FitsFlag(const UrlParts& parts) {
  return !parts.port.empty() && parts.userinfo.value_or("").find(':') == std::string_view::npos &&
         (parts.query_and_fragment.empty() || !parts.path.empty());
}

}  // namespace

HostPort SplitHostPort(std::string_view address) {
  const size_t colon = address.rfind(':');
  const bool has_port =
      colon != std::string_view::npos && (address.find(':') == colon || address[colon - 1] == ']');
  return has_port ? HostPort{address.substr(0, colon), address.substr(colon + 1)}
                  : HostPort{address, ""};
}

UrlParts SplitUrl(std::string_view url) {
  UrlParts parts;
  if (const size_t length = SchemeLength(url); length > 0) {
    parts.scheme = absl::AsciiStrToLower(ToAbsl(url.substr(0, length)));
    url.remove_prefix(length + 1);
  }
  parts.has_authority = url.starts_with("//");
  parts.location = url.substr(parts.has_authority ? 2 : 0);
  SplitLocation(&parts);
  return parts;
}

UrlParts SplitUrlOrAddress(std::string_view text) {
  if (text.find("://") != std::string_view::npos) {
    return SplitUrl(text);
  }
  UrlParts parts;
  parts.has_authority = true;
  parts.location = text;
  SplitLocation(&parts);
  return parts;
}

Status CheckUrl(std::string_view url, UrlRules rules) {
  const bool is_flag = rules == UrlRules::kFlag;
  const auto is_control = [](unsigned char c) { return c <= 0x20 || c == 0x7F; };
  if (!is_flag && std::any_of(url.begin(), url.end(), is_control)) {
    return InvalidArgument(
        fmt::format("parse \"{}\": net/url: invalid control character in URL", url));
  }
  const UrlParts parts = SplitUrl(url);
  if (!parts.is_http() && !parts.is_unix()) {
    return InvalidArgument(fmt::format("URL scheme must be http, https, unix, or unixs: {}", url));
  }
  if (parts.is_http() && (!IsHostPort(parts.host_port) || (is_flag && !FitsFlag(parts)))) {
    return InvalidArgument(
        fmt::format("URL address does not have the form \"host:port\": {}", url));
  }
  if (parts.is_http() && !parts.path.empty()) {
    return InvalidArgument(fmt::format("URL must not contain a path: {}", url));
  }
  if (!is_flag && !GoAcceptsLocation(parts)) {
    return InvalidArgument(fmt::format("parse \"{}\": invalid host, user or escape in URL", url));
  }
  return absl::OkStatus();
}

std::string NormalizeUrl(std::string_view url) {
  const std::string scheme = SplitUrl(url).scheme;
  return scheme + std::string(url.substr(scheme.size()));
}

}  // namespace mainstay
