#include "net/http/url.h"

#include "fmt/format.h"

#include "base/common/text.h"
#include "base/common/url.h"
#include "base/x509/names.h"

namespace mainstay::net {

std::string Url::authority() const {
  if (unix_socket) {
    return "localhost";
  }
  return host.find(':') == std::string::npos ? fmt::format("{}:{}", host, port)
                                             : fmt::format("[{}]:{}", host, port);
}

std::string Url::server_name() const {
  return unix_socket ? x509::HostOfSocket(host) : host;
}

std::string Url::target() const {
  return fmt::format("{}{}://{}", unix_socket ? "unix" : "http", tls ? "s" : "",
                     unix_socket ? host : authority());
}

StatusOr<Url> ParseUrl(std::string_view text) {
  const auto bad = [text](std::string_view why) {
    return InvalidArgument(fmt::format("url \"{}\": {}", text, why));
  };
  const UrlParts parts = SplitUrl(text);
  const bool scheme_is_lower_case = text.starts_with(parts.scheme);
  Url url;
  url.text = text;
  url.tls = parts.is_tls();
  if (parts.is_unix() && scheme_is_lower_case) {
    url.unix_socket = true;
    url.host = parts.location;
    return url.host.empty() ? StatusOr<Url>(bad("no path")) : url;
  }
  if (parts.scheme.empty() || !parts.has_authority) {
    return bad("no scheme");
  }
  if (!parts.is_http() || !scheme_is_lower_case) {
    return bad("unsupported scheme");
  }
  const bool has_port = !parts.host_port.ends_with(']') && parts.host_port.find(':') != text.npos;
  const std::optional<uint16_t> port =
      ToInteger<uint16_t>(has_port ? parts.port : (url.tls ? "443" : "80"));
  if (!port) {
    return bad("invalid port");
  }
  if (parts.host.empty() || parts.host.find_first_of(" \t\r\n%\\") != text.npos || parts.userinfo ||
      (parts.path.empty() && !parts.query_and_fragment.empty())) {
    return bad("invalid host");
  }
  url.host = parts.host;
  url.port = *port;
  url.path = std::string(parts.path).append(parts.query_and_fragment);
  return url;
}

}  // namespace mainstay::net
