// SocketIo reads and writes a non-blocking socket, with or without TLS. Both the HTTP server and
// the HTTP client use it.
//
// Threads     Use it only on the thread of the connection's event loop.
// Ownership   It owns the file descriptor and the SSL object.
#pragma once

#include <openssl/ssl.h>
#include <sys/socket.h>

#include <cstddef>
#include <cstdint>

#include "net/io/out_queue.h"

namespace mainstay::net {

// Maximum number of bytes that one read takes from a socket.
inline constexpr size_t kReadChunk = 64 << 10;

// Sets a socket option and ignores errors. Use it only for options that the socket can work
// without.
inline void SetOption(int fd, int level, int name, int value) {
  setsockopt(fd, level, name, &value, sizeof value);
}

// The result of a read or write. kAgain means that the operation would block, and kClosed that the
// connection has ended or failed.
enum class IoResult : uint8_t { kOk, kAgain, kClosed };

class SocketIo {
 public:
  explicit SocketIo(int fd) : fd_(fd) {}
  SocketIo(const SocketIo&) = delete;
  SocketIo& operator=(const SocketIo&) = delete;
  ~SocketIo();

  int fd() const { return fd_; }
  SSL* ssl() const { return ssl_; }
  // Sends all further I/O through `ssl`, and takes ownership of it. The caller must put `ssl` into
  // client or server mode.
  void StartTls(SSL* ssl);

  // Reads up to `size` bytes into `to`. On kOk, `*got` is the number of bytes read, at least 1.
  IoResult Receive(char* to, size_t size, size_t* got);
  // Writes until the queue is empty (kOk) or the socket is full (kAgain).
  IoResult Write(OutQueue& out);
  // After a read or write has returned kClosed, returns the errno that ended the connection, or 0
  // if the remote end closed the connection normally.
  int error() const { return error_; }

 private:
  IoResult TlsResult(int n);

  const int fd_;
  SSL* ssl_ = nullptr;
  int error_ = 0;
};

}  // namespace mainstay::net
