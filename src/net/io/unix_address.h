// Converts the path of a Unix socket to the address that connect() takes.
#pragma once

#include <sys/un.h>

#include <cstring>
#include <string_view>

#include "base/common/status.h"
#include "base/env/address.h"

namespace mainstay::net {

// Returns the address of the socket at `path`, or InvalidArgument if the path is too long.
inline StatusOr<SocketAddress> UnixAddress(std::string_view path) {
  sockaddr_un address{};
  address.sun_family = AF_UNIX;
  if (path.size() >= sizeof address.sun_path) {
    return InvalidArgument("unix socket's path is too long");
  }
  path.copy(address.sun_path, path.size());
  SocketAddress out;
  std::memcpy(&out.storage, &address, sizeof address);
  out.length = sizeof address;
  return out;
}

}  // namespace mainstay::net
