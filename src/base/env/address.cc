#include "base/env/address.h"

#include <arpa/inet.h>
#include <netdb.h>
#include <netinet/in.h>

#include <algorithm>
#include <array>
#include <cstring>
#include <fstream>
#include <sstream>

#include "absl/strings/ascii.h"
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

namespace {

std::string PlainHostName(const std::string& name) {
  return absl::AsciiStrToLower(name.ends_with('.') ? name.substr(0, name.size() - 1) : name);
}

StatusOr<std::vector<SocketAddress>> GetAddressInfo(const std::string& host,
                                                    const std::string& port,
                                                    int flags) {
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

}  // namespace

std::vector<HostsEntry> ReadHostsFile() {
  std::vector<HostsEntry> out;
  std::ifstream file("/etc/hosts");
  for (std::string line; std::getline(file, line);) {
    std::istringstream words(line.substr(0, line.find('#')));
    std::string ip;
    words >> ip;
    for (std::string name; words >> name;) {
      out.push_back({ip, PlainHostName(name)});
    }
  }
  return out;
}

StatusOr<std::vector<SocketAddress>> LookUpHost(std::string host,
                                                const std::string& port,
                                                int flags) {
  if (host.starts_with('[') && host.ends_with(']')) {
    host = host.substr(1, host.size() - 2);
  }
  if (const size_t zone = host.find("%25"); zone != host.npos && zone + 3 < host.size()) {
    host.erase(zone + 1, 2);  // A URL escapes the percent sign, as in [fe80::1%25eth0].
  }
  StatusOr<std::vector<SocketAddress>> found = GetAddressInfo(host, port, flags);
  if ((flags & AI_NUMERICHOST) != 0) {
    return found;
  }
  // The C library finds less in /etc/hosts than Go does. It compares trailing dots, and it stops at
  // the first matching line unless /etc/host.conf says "multi on".
  const std::string name = PlainHostName(host);
  std::vector<SocketAddress> all = found.value_or(std::vector<SocketAddress>());
  bool uses_file = !found.ok();
  for (const HostsEntry& entry : ReadHostsFile()) {
    if (entry.name != name) {
      continue;
    }
    const auto listed = GetAddressInfo(entry.ip, port, AI_NUMERICHOST);
    if (listed.ok() && std::ranges::count(all, listed->front().text(), &SocketAddress::text) > 0) {
      uses_file = true;
    } else if (listed.ok()) {
      all.push_back(listed->front());
    }
  }
  return uses_file && !all.empty() ? all : found;
}

int OpenListeningSocket(SocketAddress& address) {
  constexpr int kType = SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC;
  const std::string text = address.text();
  const bool any = text.starts_with("0.0.0.0:") || text.starts_with("[::]:");
  const int fd = any ? ::socket(AF_INET6, kType, 0) : -1;
  if (fd < 0) {
    return ::socket(address.storage.ss_family, kType, 0);
  }
  const int off = 0;
  ::setsockopt(fd, IPPROTO_IPV6, IPV6_V6ONLY, &off, sizeof off);
  sockaddr_in6 both{};
  both.sin6_family = AF_INET6;
  // Copy the port from `address`. The cast to the IPv4 struct is also valid for an IPv6 address,
  // because both structs store the port at the same offset.
  both.sin6_port = reinterpret_cast<const sockaddr_in&>(address.storage).sin_port;
  std::memcpy(&address.storage, &both, sizeof both);
  address.length = sizeof both;
  return fd;
}

}  // namespace mainstay
