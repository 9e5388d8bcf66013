#include "base/env/systemd.h"

#include <sys/socket.h>
#include <sys/time.h>
#include <sys/un.h>
#include <unistd.h>

#include <cerrno>
#include <cstddef>
#include <string>

#include "base/common/log.h"
#include "base/common/variables.h"

namespace mainstay {
namespace {

constexpr size_t kJournalLineBytesMax = 128 << 10;
constexpr timeval kDatagramTimeout{.tv_sec = 5, .tv_usec = 0};

// Sends one datagram to the Unix socket at `path`. A leading '@' selects the abstract namespace.
Status SendDatagram(std::string_view path, std::string_view bytes) {
  sockaddr_un address{};
  address.sun_family = AF_UNIX;
  if (path.size() >= sizeof address.sun_path) {
    return ErrnoStatus(path, ENAMETOOLONG);
  }
  path.copy(address.sun_path, path.size());
  if (path.starts_with('@')) {
    address.sun_path[0] = '\0';
  }
  const int fd = ::socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
  if (fd < 0) {
    return ErrnoStatus("socket", errno);
  }
  const auto length = static_cast<socklen_t>(offsetof(sockaddr_un, sun_path) + path.size());
  Status status;
  if (::setsockopt(fd, SOL_SOCKET, SO_SNDTIMEO, &kDatagramTimeout, sizeof kDatagramTimeout) != 0 ||
      TEMP_FAILURE_RETRY(::sendto(fd, bytes.data(), bytes.size(), MSG_NOSIGNAL,
                                  reinterpret_cast<const sockaddr*>(&address), length)) < 0) {
    status = ErrnoStatus(path, errno);
  }
  ::close(fd);
  return status;
}

}  // namespace

void SetSystemdStatus(std::string_view text) {
  const std::string path = EnvironmentValue("NOTIFY_SOCKET");
  if (path.empty()) {
    return;
  }
  if (const Status sent = SendDatagram(path, "STATUS=" + std::string(text)); !sent.ok()) {
    MS_LOG(kWarn, "failed to send the status text to systemd").Error(Message(sent));
  }
}

void NotifySystemd() {
  const std::string path = EnvironmentValue("NOTIFY_SOCKET");
  if (path.empty()) {
    return;
  }
  MS_LOG(kInfo, "notifying init daemon");
  if (const Status sent = SendDatagram(path, "READY=1"); !sent.ok()) {
    MS_LOG(kError, "failed to notify systemd for readiness").Error(Message(sent));
    return;
  }
  MS_LOG(kInfo, "successfully notified init daemon");
}

Status SendToJournal(int priority, std::string_view line) {
  line = line.substr(0, kJournalLineBytesMax);
  std::string entry = "PRIORITY=" + std::to_string(priority) +
                      "\nPACKAGE=mainstay\nSYSLOG_IDENTIFIER=etcd\nMESSAGE\n";
  // Put the message's length, as 8 little-endian bytes, before the message. The length prefix keeps
  // journald from mistaking a newline in the message for the start of another field.
  for (int shift = 0; shift < 64; shift += 8) {
    entry.push_back(static_cast<char>(line.size() >> shift));
  }
  return SendDatagram("/run/systemd/journal/socket", entry.append(line).append("\n"));
}

}  // namespace mainstay
