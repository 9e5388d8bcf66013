#include "net/io/socket_io.h"

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <openssl/err.h>
#include <sys/socket.h>
#include <unistd.h>

#include <array>
#include <cerrno>
#include <optional>
#include <vector>

namespace mainstay::net {
namespace {

constexpr size_t kTlsRecord = 16 << 10;

// Makes a series of TLS records cheaper while it exists. OpenSSL writes each record separately and
// then frees its buffer. During a burst it keeps the buffer, and the kernel joins the records into
// large packets.
class TlsBurst {
 public:
  // The two extra system calls pay off for this much output.
  static constexpr size_t kBytesMin = 4 * kTlsRecord;

  TlsBurst(int fd, SSL* ssl) : fd_(fd), ssl_(ssl) {
    SetOption(fd_, IPPROTO_TCP, TCP_CORK, 1);
    SSL_clear_mode(ssl_, SSL_MODE_RELEASE_BUFFERS);
  }
  TlsBurst(const TlsBurst&) = delete;
  TlsBurst& operator=(const TlsBurst&) = delete;
  ~TlsBurst() {
    ReleaseBufferAfterNextRecord();
    SetOption(fd_, IPPROTO_TCP, TCP_CORK, 0);
  }
  void ReleaseBufferAfterNextRecord() { SSL_set_mode(ssl_, SSL_MODE_RELEASE_BUFFERS); }

 private:
  const int fd_;
  SSL* const ssl_;
};

}  // namespace

SocketIo::~SocketIo() {
  SSL_free(ssl_);
  ::close(fd_);
}

void SocketIo::StartTls(SSL* ssl) {
  ssl_ = ssl;
  SSL_set_fd(ssl_, fd_);
}

IoResult SocketIo::TlsResult(int n) {
  const int saved = errno;
  const int error = SSL_get_error(ssl_, n);
  if (error == SSL_ERROR_WANT_READ || error == SSL_ERROR_WANT_WRITE) {
    return IoResult::kAgain;
  }
  // Record why the connection ended. An EOF without TLS's close_notify alert counts as a normal
  // close (error_ = 0), because many TLS implementations omit the alert. The HTTP layer still
  // detects truncated messages.
  error_ = error == SSL_ERROR_SYSCALL ? saved : error == SSL_ERROR_SSL ? EPROTO : 0;
  if (error == SSL_ERROR_SSL &&
      ERR_GET_REASON(ERR_peek_error()) == SSL_R_UNEXPECTED_EOF_WHILE_READING) {
    error_ = 0;
  }
  return IoResult::kClosed;
}

IoResult SocketIo::Receive(char* to, size_t size, size_t* got) {
  *got = 0;
  if (ssl_ == nullptr) {
    const ssize_t n = ::recv(fd_, to, size, 0);
    if (n > 0) {
      *got = static_cast<size_t>(n);
      return IoResult::kOk;
    }
    if (n < 0 && (errno == EAGAIN || errno == EINTR)) {
      return IoResult::kAgain;
    }
    error_ = n < 0 ? errno : 0;
    return IoResult::kClosed;
  }
  ERR_clear_error();
  errno = 0;
  const int n = SSL_read_ex(ssl_, to, size, got);
  return n == 1 ? IoResult::kOk : TlsResult(n);
}

IoResult SocketIo::Write(OutQueue& out) {
  std::optional<TlsBurst> burst;
  if (ssl_ != nullptr && out.size() >= TlsBurst::kBytesMin) {
    burst.emplace(fd_, ssl_);
  }
  while (!out.empty()) {
    size_t done = 0;
    if (ssl_ == nullptr) {
      std::array<iovec, 64> iovecs;
      msghdr message{};
      message.msg_iov = iovecs.data();
      message.msg_iovlen =
          static_cast<size_t>(out.Gather(iovecs.data(), static_cast<int>(iovecs.size())));
      const ssize_t n = ::sendmsg(fd_, &message, MSG_NOSIGNAL);
      if (n < 0) {
        if (errno == EAGAIN || errno == EINTR) {
          return IoResult::kAgain;
        }
        error_ = errno;
        return IoResult::kClosed;
      }
      done = static_cast<size_t>(n);
    } else {
      ERR_clear_error();
      errno = 0;
      // Combine small buffers so that they are sent as one TLS record. If the write would block,
      // OpenSSL requires a retry with the same bytes. The retry gets the same bytes, because Peek()
      // leaves them in `out`.
      static thread_local std::vector<char> record(kTlsRecord);
      std::string_view front = out.front();
      if (front.size() < record.size() && front.size() < out.size()) {
        front = {record.data(), out.Peek(record.data(), record.size())};
      }
      if (burst && out.size() <= kTlsRecord) {
        burst->ReleaseBufferAfterNextRecord();
      }
      if (const int n = SSL_write_ex(ssl_, front.data(), front.size(), &done); n != 1) {
        return TlsResult(n);
      }
    }
    out.Consume(done);
  }
  return IoResult::kOk;
}

}  // namespace mainstay::net
