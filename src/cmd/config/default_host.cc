#include "cmd/config/default_host.h"

#include <netdb.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/env/address.h"

namespace mainstay::cmd {

StatusOr<std::string> DefaultHost() {
  // These addresses are reserved for documentation (RFC 5737, RFC 3849), so only the default route
  // matches them. Connecting a UDP socket selects the route without sending anything.
  for (const char* elsewhere : {"192.0.2.1", "2001:db8::1"}) {
    MS_ASSIGN_OR_RETURN(const auto to, LookUpHost(elsewhere, "9", AI_NUMERICHOST));
    const int fd = ::socket(to[0].storage.ss_family, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    if (fd < 0) {
      continue;
    }
    SocketAddress own{.length = sizeof(sockaddr_storage)};
    const bool routed =
        ::connect(fd, to[0].get(), to[0].length) == 0 &&
        ::getsockname(fd, reinterpret_cast<sockaddr*>(&own.storage), &own.length) == 0;
    ::close(fd);
    if (routed) {
      const std::string host_port = own.text();
      return host_port.substr(0, host_port.rfind(':'));
    }
  }
  return NotFound("could not find default route");
}

}  // namespace mainstay::cmd
