// Url holds the parts of a server's URL that are needed to connect to it or to listen on it.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "base/common/status.h"

namespace mainstay::net {

struct Url {
  std::string host;  // A host name, an IP address without brackets, or the path of a Unix socket.
  uint16_t port = 0;
  std::string path;  // Either empty or starting with '/'.
  bool tls = false;
  bool unix_socket = false;
  std::string text;  // The original URL, for log lines.

  // Returns "host:port" in the form used by the Host header.
  std::string authority() const;
  // Returns the name that the server's certificate must contain.
  std::string server_name() const;
  // Returns a key that is equal for all URLs with the same scheme, host and port.
  std::string target() const;
};

// Parses an http, https, unix or unixs URL, and returns InvalidArgument for anything else. The
// default ports are 80 and 443. The socket paths in "unix://name" and "unix:name" are relative to
// the working directory.
StatusOr<Url> ParseUrl(std::string_view text);

}  // namespace mainstay::net
