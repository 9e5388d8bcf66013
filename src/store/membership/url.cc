// URL lists: etcd's rules on top of what Go's net/url accepts.
#include <arpa/inet.h>

#include <algorithm>
#include <cctype>

#include "absl/strings/ascii.h"
#include "fmt/format.h"

#include "base/common/text.h"
#include "store/membership/member.h"

namespace mainstay::membership {
namespace {

struct Parts {
  std::string scheme;  // lower case; empty if there is none
  std::string_view rest;
};

Parts SplitScheme(std::string_view url) {
  for (size_t i = 0; i < url.size(); ++i) {
    const auto c = static_cast<unsigned char>(url[i]);
    if (c == ':' && i > 0) {
      return {absl::AsciiStrToLower(ToAbsl(url.substr(0, i))), url.substr(i + 1)};
    }
    const bool first_ok = std::isalpha(c) != 0;
    const bool later_ok = i > 0 && (std::isdigit(c) != 0 || c == '+' || c == '-' || c == '.');
    if (!first_ok && !later_ok) {
      break;
    }
  }
  return {"", url};
}

// host:port as Go's SplitHostPort takes it, the port being digits (net/url insists).
bool IsHostPort(std::string_view host) {
  const size_t colon = host.rfind(':');
  if (colon == std::string_view::npos) {
    return false;
  }
  const std::string_view port = host.substr(colon + 1);
  const std::string_view name = host.substr(0, colon);
  if (!std::all_of(port.begin(), port.end(), [](char c) { return c >= '0' && c <= '9'; })) {
    return false;
  }
  if (name.starts_with('[')) {
    return name.find(']') == name.size() - 1;
  }
  return name.find_first_of(":[]") == std::string_view::npos;
}

// True if each '%' begins an escape. Go allows only "%25" and escapes above ASCII in a host.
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

// True if Go's net/url accepts the host, which may have a port.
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

// True if Go's net/url accepts what follows the scheme. An etcd member panics when it applies a
// membership change with a URL that it cannot parse.
bool GoAcceptsRest(std::string_view rest) {
  if (!HasValidEscapes(rest.substr(std::min(rest.find('#'), rest.size())))) {
    return false;
  }
  rest = rest.substr(0, rest.find_first_of("?#"));
  if (!rest.starts_with("//")) {
    return !rest.starts_with('/') || HasValidEscapes(rest);
  }
  const std::string_view authority = rest.substr(2, rest.find('/', 2) - 2);
  const size_t host_begin = authority.rfind('@') + 1;  // 0 if there is no user
  const std::string_view user = authority.substr(0, host_begin);
  const auto fits_user = [](char c) {
    return absl::ascii_isalnum(static_cast<unsigned char>(c)) ||
           std::string_view("-._:~!$&'()*+,;=%@").find(c) != std::string_view::npos;
  };
  return HasValidEscapes(rest) && std::all_of(user.begin(), user.end(), fits_user) &&
         GoAcceptsHost(authority.substr(host_begin));
}

Status CheckHttpUrl(std::string_view url, std::string_view rest) {
  if (!rest.starts_with("//")) {
    return InvalidArgument(
        fmt::format("URL address does not have the form \"host:port\": {}", url));
  }
  rest.remove_prefix(2);
  const size_t host_end = std::min(rest.find_first_of("/?#"), rest.size());
  std::string_view host = rest.substr(0, host_end);
  if (const size_t at = host.rfind('@'); at != std::string_view::npos) {
    host.remove_prefix(at + 1);
  }
  if (!IsHostPort(host)) {
    return InvalidArgument(
        fmt::format("URL address does not have the form \"host:port\": {}", url));
  }
  if (host_end < rest.size() && rest[host_end] == '/') {
    return InvalidArgument(fmt::format("URL must not contain a path: {}", url));
  }
  return {};
}

}  // namespace

Status CheckUrl(std::string_view url) {
  if (std::any_of(url.begin(), url.end(),
                  [](char c) { return static_cast<unsigned char>(c) <= 0x20 || c == 0x7F; })) {
    return InvalidArgument(
        fmt::format("parse \"{}\": net/url: invalid control character in URL", url));
  }
  const Parts parts = SplitScheme(url);
  if (parts.scheme == "http" || parts.scheme == "https") {
    MS_RETURN_IF_ERROR(CheckHttpUrl(url, parts.rest));
  } else if (parts.scheme != "unix" && parts.scheme != "unixs") {
    return InvalidArgument(fmt::format("URL scheme must be http, https, unix, or unixs: {}", url));
  }
  if (!GoAcceptsRest(parts.rest)) {
    return InvalidArgument(fmt::format("parse \"{}\": invalid host, user or escape in URL", url));
  }
  return {};
}

StatusOr<std::vector<std::string>> ParseUrls(std::vector<std::string> urls) {
  if (urls.empty()) {
    return InvalidArgument("no valid URLs given");
  }
  for (std::string& url : urls) {
    url = std::string(Trim(url));
    MS_RETURN_IF_ERROR(CheckUrl(url));
    const Parts parts = SplitScheme(url);
    url = parts.scheme + ":" + std::string(parts.rest);
  }
  std::sort(urls.begin(), urls.end());
  return urls;
}

StatusOr<std::map<std::string, std::vector<std::string>>> ParseInitialCluster(
    std::string_view text) {
  std::map<std::string, std::vector<std::string>> out;
  for (const std::string_view item : Split(text, ',')) {
    if (item.empty()) {
      continue;
    }
    const size_t equals = item.find('=');
    const std::string_view value =
        equals == std::string_view::npos ? std::string_view() : item.substr(equals + 1);
    out[std::string(item.substr(0, equals))].emplace_back(value);
  }
  for (auto& [name, urls] : out) {
    MS_ASSIGN_OR_RETURN(urls, ParseUrls(std::move(urls)));
  }
  return out;
}

}  // namespace mainstay::membership
