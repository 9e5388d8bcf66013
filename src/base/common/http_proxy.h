// Chooses the HTTP proxy for a connection by Go's rules, so that Mainstay behaves like etcd and the
// Kubernetes components on the same host. gRPC C++ and libcurl have different rules: each ignores
// some of the upper-case variables, and both also proxy loopback addresses.
//
// Threads     All functions are thread-safe.
// Sources     The rules are those of golang.org/x/net/http/httpproxy.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "base/common/url.h"

namespace mainstay {

struct ProxySettings {
  std::string https_proxy{};
  std::string no_proxy{};
  std::string http_proxy{};
  // Reads the environment variables HTTPS_PROXY, NO_PROXY and HTTP_PROXY. If one is unset or empty,
  // its lower-case form is read instead.
  static ProxySettings FromEnvironment();
};

struct HttpProxy {
  std::string address;      // The proxy's host:port.
  std::string credentials;  // "user:password", percent-decoded. Empty if the URL has none.
};

// Returns the URL of the proxy for an HTTP request to `url`, or "" for a direct connection. The
// result may contain a password.
std::string ProxyUrlFor(const ProxySettings& settings, const UrlParts& url);

// Returns the proxy for a gRPC connection to `host` and `port`, or nullopt for a direct connection.
// If `host` is an IPv6 address, it may be enclosed in brackets. Like grpc-go, this function treats
// every target as an https URL, so it never uses HTTP_PROXY.
std::optional<HttpProxy> ChooseProxy(const ProxySettings& settings,
                                     std::string_view host,
                                     std::string_view port);

}  // namespace mainstay
