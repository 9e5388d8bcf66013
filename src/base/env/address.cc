#include "base/env/address.h"

#include <arpa/inet.h>
#include <netdb.h>
#include <netinet/in.h>

#include <array>
#include <cstring>

#include "fmt/format.h"

namespace mainstay {

void SocketAddress::set_port(uint16_t port) {
  if (storage.ss_family == AF_INET) {
    reinterpret_cast<sockaddr_in&>(storage).sin_port = htons(port);
  } else if (storage.ss_family == AF_INET6) {
    reinterpret_cast<sockaddr_in6&>(storage).sin6_port = htons(port);
  }
}

std::string SocketAddress::text() const {
  std::array<char, INET6_ADDRSTRLEN> out{};
  if (storage.ss_family == AF_INET) {
    const auto& in = reinterpret_cast<const sockaddr_in&>(storage);
    inet_ntop(AF_INET, &in.sin_addr, out.data(), out.size());
    return fmt::format("{}:{}", out.data(), ntohs(in.sin_port));
  }
  if (storage.ss_family == AF_INET6) {
    const auto& in = reinterpret_cast<const sockaddr_in6&>(storage);
    // Print an IPv4-mapped address (::ffff:a.b.c.d) in IPv4 form. A dual-stack listener reports its
    // IPv4 clients with such addresses.
    if (IN6_IS_ADDR_V4MAPPED(&in.sin6_addr)) {
      inet_ntop(AF_INET, &in.sin6_addr.s6_addr[12], out.data(), out.size());
      return fmt::format("{}:{}", out.data(), ntohs(in.sin6_port));
    }
    inet_ntop(AF_INET6, &in.sin6_addr, out.data(), out.size());
    return fmt::format("[{}]:{}", out.data(), ntohs(in.sin6_port));
  }
  return {};
}

StatusOr<std::vector<SocketAddress>> LookUpHost(std::string host,
                                                const std::string& port,
                                                int flags) {
  if (host.starts_with('[') && host.ends_with(']')) {
    host = host.substr(1, host.size() - 2);
  }
  addrinfo hints{};
  hints.ai_socktype = SOCK_STREAM;
  hints.ai_flags = flags;
  addrinfo* found = nullptr;
  const bool any = host.empty() && (flags & AI_PASSIVE) != 0;
  if (const int error = ::getaddrinfo(any ? nullptr : host.c_str(), port.c_str(), &hints, &found)) {
    const std::string what = "lookup " + host + ": ";
    return error == EAI_NONAME || error == EAI_NODATA ? NotFound(what + "no such host")
                                                      : Unavailable(what + ::gai_strerror(error));
  }
  std::vector<SocketAddress> out;
  for (const addrinfo* at = found; at != nullptr; at = at->ai_next) {
    out.push_back({.length = at->ai_addrlen});
    std::memcpy(&out.back().storage, at->ai_addr, at->ai_addrlen);
  }
  ::freeaddrinfo(found);
  return out;
}

}  // namespace mainstay
