#include "net/http/url.h"

#include "fmt/format.h"

#include "base/common/text.h"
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
  Url url;
  url.text = text;
  if (text.starts_with("unix:") || text.starts_with("unixs:")) {
    const std::string_view path = text.substr(text.find(':') + 1);
    url.unix_socket = true;
    url.tls = text.starts_with("unixs:");
    url.host = path.substr(path.starts_with("//") ? 2 : 0);
    return url.host.empty() ? StatusOr<Url>(bad("no path")) : url;
  }
  const size_t mark = text.find("://");
  if (mark == std::string_view::npos) {
    return bad("no scheme");
  }
  const std::string_view scheme = text.substr(0, mark);
  std::string_view rest = text.substr(mark + 3);
  if (scheme != "http" && scheme != "https") {
    return bad("unsupported scheme");
  }
  url.tls = scheme == "https";
  url.port = url.tls ? 443 : 80;
  if (const size_t slash = rest.find('/'); slash != std::string_view::npos) {
    url.path = rest.substr(slash);
    rest = rest.substr(0, slash);
  }
  const size_t close = rest.starts_with('[') ? rest.find(']') : std::string_view::npos;
  const size_t colon = rest.find(':', close == std::string_view::npos ? 0 : close);
  url.host = close == std::string_view::npos ? rest.substr(0, colon) : rest.substr(1, close - 1);
  if (colon != std::string_view::npos) {
    const std::optional<uint16_t> port = ToInteger<uint16_t>(rest.substr(colon + 1));
    if (!port) {
      return bad("invalid port");
    }
    url.port = *port;
  }
  if (url.host.empty() || url.host.find_first_of(" \t\r\n@?#%\\") != std::string::npos) {
    return bad("invalid host");
  }
  return url;
}

}  // namespace mainstay::net
