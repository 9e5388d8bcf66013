// SocketAddress holds an IPv4 or IPv6 address with a port. LookUpHost() resolves a host name to
// such addresses.
#pragma once

#include <sys/socket.h>

#include <cstdint>
#include <string>
#include <vector>

#include "base/common/status.h"

namespace mainstay {

struct SocketAddress {
  sockaddr_storage storage{};
  socklen_t length = 0;
  const sockaddr* get() const { return reinterpret_cast<const sockaddr*>(&storage); }
  void set_port(uint16_t port);
  // Returns a text such as "127.0.0.1:2380" or "[::1]:2380", or "" if this is not an IP address.
  std::string text() const;
};

// Resolves a host name or a numeric address with the system's resolver, which may block for a long
// time. `flags` are passed to getaddrinfo(). On success, the result has at least one address.
// Returns NotFound if the host does not exist, and Unavailable for any other failure.
StatusOr<std::vector<SocketAddress>> LookUpHost(std::string host,
                                                const std::string& port,
                                                int flags = 0);

// Opens a TCP socket for `address`. As in Go, both "0.0.0.0" and "[::]" mean all IPv4 and IPv6
// addresses. For these two, opens a dual-stack socket and changes `address` to "[::]", unless the
// system lacks IPv6. Returns the non-blocking socket, or -1 with errno set.
int OpenListeningSocket(SocketAddress& address);

// One name of an IP address in /etc/hosts.
struct HostsEntry {
  std::string ip;
  std::string name;  // In lower case, without a trailing dot.
};
// Returns all names and aliases in /etc/hosts, or nothing if the file cannot be read.
std::vector<HostsEntry> ReadHostsFile();

}  // namespace mainstay
