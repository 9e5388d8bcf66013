#include "cmd/ctl/fetch.h"

#include <fmt/format.h>
#include <sys/socket.h>
#include <sys/time.h>
#include <unistd.h>

#include <cerrno>

#include "absl/cleanup/cleanup.h"

#include "base/env/address.h"

namespace mainstay::cli {
namespace {

constexpr size_t kBodyMax = 16 << 20;

}  // namespace

absl::StatusOr<std::string> FetchPlaintext(const std::string& host_port, const std::string& path) {
  const size_t colon = host_port.rfind(':');
  if (colon == std::string::npos) {
    return InvalidArgument(fmt::format("{}: missing port in address", host_port));
  }
  MS_ASSIGN_OR_RETURN(const auto found,
                      LookUpHost(colon == 0 ? "127.0.0.1" : host_port.substr(0, colon),
                                 host_port.substr(colon + 1)));
  const int fd = ::socket(found[0].storage.ss_family, SOCK_STREAM | SOCK_CLOEXEC, 0);
  const auto closer = absl::MakeCleanup([fd] { ::close(fd); });
  const timeval timeout{.tv_sec = 5, .tv_usec = 0};
  setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &timeout, sizeof timeout);
  setsockopt(fd, SOL_SOCKET, SO_SNDTIMEO, &timeout, sizeof timeout);
  if (::connect(fd, found[0].get(), found[0].length) != 0) {
    return ErrnoStatus("connect " + host_port, errno);
  }
  // Use HTTP/1.0, so that the response is not chunked and ends when the server closes the
  // connection.
  const std::string request = fmt::format("GET {} HTTP/1.0\r\nHost: {}\r\n\r\n", path, host_port);
  if (::send(fd, request.data(), request.size(), MSG_NOSIGNAL) !=
      static_cast<ssize_t>(request.size())) {
    return ErrnoStatus("send " + host_port, errno);
  }
  std::string response;
  char part[16384];
  ssize_t n = 0;
  while ((n = ::recv(fd, part, sizeof part, 0)) > 0) {
    response.append(part, static_cast<size_t>(n));
    if (response.size() > kBodyMax) {
      return ResourceExhausted("the response is larger than 16 MiB");
    }
  }
  const size_t body = response.find("\r\n\r\n");
  if (n < 0 || body == std::string::npos) {
    return ErrnoStatus("read " + host_port, n < 0 ? errno : EPROTO);
  }
  return response.substr(body + 4);
}

}  // namespace mainstay::cli
