// Chooses the HTTP proxy for a connection by the rules of Go, which etcd's clients follow. gRPC C++
// has other rules: it reads http_proxy, ignores upper-case names, and also proxies loopback.
//
// Threads  Any.
// Sources  Go: golang.org/x/net/http/httpproxy. grpc-go treats every target as https.
#pragma once

#include <optional>
#include <string>
#include <string_view>

namespace mainstay::client {

struct ProxySettings {
  std::string https_proxy;
  std::string no_proxy;
  // Reads HTTPS_PROXY and NO_PROXY, or their lower-case forms where those are unset or empty.
  static ProxySettings FromEnvironment();
};

struct HttpProxy {
  std::string address;      // host:port
  std::string credentials;  // user:password, without percent-encoding; empty if there are none
};

// Returns the proxy for `host` and `port`, or nullopt for a direct connection. An IPv6 address may
// have brackets.
std::optional<HttpProxy> ChooseProxy(const ProxySettings& settings,
                                     std::string_view host,
                                     std::string_view port);

struct HostPort {
  std::string_view host;  // an IPv6 address keeps its brackets
  std::string_view port;  // empty if there is none
};
// Splits "host:port", "[::1]:port", or either without the port.
HostPort SplitHostPort(std::string_view address);

}  // namespace mainstay::client
