// fetch::HttpClient is a blocking HTTP client, built on libcurl.
//
// Role        Backups use it for S3 and for the services that issue credentials, and mainstayctl
//             uses it to read metrics. Members reach each other with net::Client instead, which
//             checks certificates by etcd's rules.
// Invariants  I1 Only http and https URLs are accepted, and redirects are not followed.
//             I2 Error messages contain no header, no query string and no password of a proxy.
// Threads     A client is not thread-safe. Different clients may be used on different threads.
// Limits      Each request limits its duration and the size of the response body. libcurl limits
//             the size of one header field, and kHeaderBytesMax limits their sum.
#pragma once

#include <chrono>
#include <cstddef>
#include <map>
#include <memory>
#include <string>
#include <string_view>

#include "base/common/http_proxy.h"
#include "base/common/status.h"
#include "base/common/work_control.h"

namespace mainstay::fetch {

inline constexpr size_t kHeaderBytesMax = 256 << 10;

struct HttpOptions {
  // A PEM file with the only CAs to trust. If it is empty, the client trusts the system's CA
  // bundle, or $SSL_CERT_FILE in its place, and the CAs in $SSL_CERT_DIR.
  std::string ca_file{};
  // Selects the proxy for each request. The default value connects directly. Pass
  // ProxySettings::FromEnvironment() to follow the proxy variables.
  ProxySettings proxy{};
};

struct HttpRequest {
  std::string method = "GET";
  std::string url{};  // Already escaped. The path is sent unchanged, even if it contains "..".
  // The client adds only Content-Length, and Host if there is no "host" field.
  std::map<std::string, std::string> headers{};
  std::string_view body{};
  // The time limit for the whole request, including the name lookup and the response.
  std::chrono::milliseconds timeout = std::chrono::seconds(30);
  // The time limit for the name lookup, the connection and the TLS handshake.
  std::chrono::milliseconds connect_timeout = std::chrono::seconds(10);
  size_t response_bytes_max = 1 << 20;
};

struct HttpResponse {
  int status = 0;
  std::map<std::string, std::string> headers;  // Includes trailers. Names are in lower case.
  std::string body;

  // Returns the value of the header field with the lower-case `name`, or "" if there is none.
  std::string Header(const std::string& name) const;
};

class HttpClient {
 public:
  // Creates a client without connecting anywhere. Returns InvalidArgument if `options.ca_file`
  // contains no certificate.
  static StatusOr<std::unique_ptr<HttpClient>> Create(HttpOptions options);
  virtual ~HttpClient() = default;

  // Sends `request` and returns the response, whatever its HTTP status. The connection stays open
  // for the next call.
  //
  // Returns Unavailable if no complete response arrives or the response is too large, and
  // InvalidArgument if the URL or a header field is malformed. Checks `control` every 20 ms, and
  // returns its error if it cancels the request.
  virtual StatusOr<HttpResponse> Call(const HttpRequest& request,
                                      const WorkControl& control = {}) = 0;
};

}  // namespace mainstay::fetch
