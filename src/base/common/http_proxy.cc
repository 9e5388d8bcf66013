#include "base/common/http_proxy.h"

#include <arpa/inet.h>

#include <algorithm>
#include <array>
#include <cstdint>

#include "absl/strings/ascii.h"

#include "base/common/percent.h"
#include "base/common/text.h"
#include "base/common/url.h"
#include "base/common/variables.h"

namespace mainstay {
namespace {

// An IPv6 address. IPv4 addresses are stored in IPv4-mapped form (::ffff:a.b.c.d).
using IpAddress = std::array<uint8_t, 16>;
constexpr size_t kMappedPrefixBits = 96;

std::optional<IpAddress> ParseIp(std::string_view text) {
  if (text.starts_with('[') && text.ends_with(']')) {
    text = text.substr(1, text.size() - 2);
  }
  const std::string as_v6 =
      (text.find(':') == std::string_view::npos ? "::ffff:" : "") + std::string(text);
  IpAddress address{};
  const bool is_address = text.find_first_of(".:") != std::string_view::npos &&
                          ::inet_pton(AF_INET6, as_v6.c_str(), address.data()) == 1;
  return is_address ? std::optional(address) : std::nullopt;
}

bool SharePrefix(const IpAddress& a, const IpAddress& b, size_t bits) {
  for (size_t i = 0; i < bits; ++i) {
    if (((a[i / 8] ^ b[i / 8]) & (0x80 >> (i % 8))) != 0) {
      return false;
    }
  }
  return true;
}

bool IsIpv4(const IpAddress& address) {
  return SharePrefix(address, *ParseIp("0.0.0.0"), kMappedPrefixBits);
}

bool InNetwork(const IpAddress& address, std::string_view cidr) {
  const size_t slash = cidr.find('/');
  const std::optional<IpAddress> network = ParseIp(cidr.substr(0, slash));
  const std::optional<uint8_t> length = ToInteger<uint8_t>(cidr.substr(slash + 1));
  if (!network || !length || IsIpv4(*network) != IsIpv4(address)) {
    return false;
  }
  const size_t bits = *length + (cidr.find(':') == std::string_view::npos ? kMappedPrefixBits : 0);
  return bits <= 8 * address.size() && SharePrefix(address, *network, bits);
}

// Returns true if `entry`, one item of NO_PROXY, matches `host` and `port`. `entry` and `host` must
// be in lower case.
bool Excludes(std::string_view entry, std::string_view host, std::string_view port) {
  const std::optional<IpAddress> address = ParseIp(host);
  if (entry == "*") {
    return true;
  }
  if (entry.find('/') != std::string_view::npos) {
    return address && InNetwork(*address, entry);
  }
  auto [pattern, only_port] = SplitHostPort(entry);
  if (pattern.empty() || (!only_port.empty() && only_port != port)) {
    return false;
  }
  if (address) {
    return address == ParseIp(pattern);
  }
  // "example.com" matches that name and its subdomains. ".example.com" and "*.example.com" match
  // only the subdomains.
  pattern.remove_prefix(pattern.starts_with("*.") ? 1 : 0);
  return pattern.starts_with('.') ? host.ends_with(pattern)
                                  : host == pattern || host.ends_with("." + std::string(pattern));
}

// Parses a proxy URL. Like grpc-go, this ignores the scheme and defaults to port 443.
std::optional<HttpProxy> ParseProxyUrl(std::string_view url) {
  const UrlParts parts = SplitUrlOrAddress(url);
  HttpProxy proxy;
  if (const std::optional<std::string_view> user = parts.userinfo) {
    proxy.credentials = PercentDecoded(*user) + (user->find(':') == user->npos ? ":" : "");
  }
  proxy.address = std::string(parts.host_port) + (parts.port.empty() ? ":443" : "");
  return parts.host_port.empty() ? std::nullopt : std::optional(proxy);
}

std::string FirstVariable(const char* upper, const char* lower) {
  const std::string value = EnvironmentValue(upper);
  return value.empty() ? EnvironmentValue(lower) : value;
}

// Returns true if `host` is a loopback address or matches `no_proxy`.
bool BypassesProxy(const std::string& no_proxy, std::string_view host, std::string_view port) {
  const std::string name = absl::AsciiStrToLower(std::string(host));
  const std::vector<std::string> entries =
      Split(absl::AsciiStrToLower("127.0.0.0/8,::1," + no_proxy), ',');
  // Excludes() would also match subdomains such as "a.localhost", which Go sends through the proxy.
  return name == "localhost" || std::ranges::any_of(entries, [&](const std::string& entry) {
           return Excludes(Trim(entry), name, port);
         });
}

}  // namespace

ProxySettings ProxySettings::FromEnvironment() {
  return {FirstVariable("HTTPS_PROXY", "https_proxy"), FirstVariable("NO_PROXY", "no_proxy"),
          FirstVariable("HTTP_PROXY", "http_proxy")};
}

std::string ProxyUrlFor(const ProxySettings& settings, const UrlParts& url) {
  const std::string_view default_port = url.is_tls() ? "443" : "80";
  if (BypassesProxy(settings.no_proxy, url.host, url.port.empty() ? default_port : url.port)) {
    return "";
  }
  return url.is_tls() ? settings.https_proxy : settings.http_proxy;
}

std::optional<HttpProxy> ChooseProxy(const ProxySettings& settings,
                                     std::string_view host,
                                     std::string_view port) {
  return BypassesProxy(settings.no_proxy, host, port) ? std::nullopt
                                                      : ParseProxyUrl(settings.https_proxy);
}

}  // namespace mainstay
