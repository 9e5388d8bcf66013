// Chooses the HTTP proxy for a connection by Go's rules, so that this client behaves like etcd's
// clients. gRPC C++ has different rules: it reads http_proxy, ignores the upper-case variables, and
// also proxies loopback addresses.
//
// Threads     All functions are thread-safe.
// Sources     The rules are those of golang.org/x/net/http/httpproxy. grpc-go treats every target
//             as an https URL, so HTTP_PROXY is never used.
#pragma once

#include <optional>
#include <string>
#include <string_view>

namespace mainstay::client {

struct ProxySettings {
  std::string https_proxy;
  std::string no_proxy;
  // Reads the environment variables HTTPS_PROXY and NO_PROXY. If one is unset or empty, its
  // lower-case form is read instead.
  static ProxySettings FromEnvironment();
};

struct HttpProxy {
  std::string address;      // The proxy's host:port.
  std::string credentials;  // "user:password", percent-decoded. Empty if the URL has none.
};

// Returns the HTTP proxy to use for `host` and `port`, or nullopt for a direct connection. If
// `host` is an IPv6 address, it may be enclosed in brackets.
std::optional<HttpProxy> ChooseProxy(const ProxySettings& settings,
                                     std::string_view host,
                                     std::string_view port);

}  // namespace mainstay::client
