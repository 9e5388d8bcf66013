// Url: where a server can be reached, as far as dialling needs it.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "base/common/status.h"

namespace mainstay::net {

struct Url {
  std::string host;  // a name or an address without brackets; for unix sockets the path
  uint16_t port = 0;
  std::string path;  // "" or "/..."
  bool tls = false;
  bool unix_socket = false;
  std::string text;  // as it was given, for logs

  // "host:port" as a Host header has it.
  std::string authority() const;
  // The name that the server's certificate must have.
  std::string server_name() const;
  // Equal for URLs that lead to the same socket.
  std::string target() const;
};

// Accepts http and https (ports 80 and 443 by default), unix and unixs. "unix://name" and
// "unix:name" are relative to the working directory. InvalidArgument for everything else.
StatusOr<Url> ParseUrl(std::string_view text);

}  // namespace mainstay::net
