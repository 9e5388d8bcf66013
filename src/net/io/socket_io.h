// SocketIo: a non-blocking socket, with TLS on it or without, for both ends of a connection.
//
// Threads    The loop's.
// Ownership  Owns the descriptor and the SSL.
#pragma once

#include <openssl/ssl.h>
#include <sys/socket.h>

#include <array>
#include <cstddef>
#include <cstdint>

#include "net/io/out_queue.h"

namespace mainstay::net {

// A thread's scratch memory. Aligned, since mold 1.10 links programs whose thread-local data is all
// bytes in such a way that, depending on their size, they do not start.
template <size_t kBytes>
struct alignas(64) ScratchBytes : std::array<char, kBytes> {};

// The most that one call reads from a socket.
inline constexpr size_t kReadChunk = 64 << 10;

// For options that only tune a socket: it works without them.
inline void SetOption(int fd, int level, int name, int value) {
  setsockopt(fd, level, name, &value, sizeof value);
}

enum class IoResult : uint8_t { kOk, kAgain, kClosed };

class SocketIo {
 public:
  explicit SocketIo(int fd) : fd_(fd) {}
  SocketIo(const SocketIo&) = delete;
  SocketIo& operator=(const SocketIo&) = delete;
  ~SocketIo();

  int fd() const { return fd_; }
  SSL* ssl() const { return ssl_; }
  // From here on bytes go through `ssl`, which is taken over. The caller sets its role.
  void StartTls(SSL* ssl);

  // kOk: `*got` > 0 bytes came.
  IoResult Receive(char* to, size_t size, size_t* got);
  // Writes until the queue is empty (kOk) or the socket is full (kAgain).
  IoResult Write(OutQueue& out);
  // After kClosed: the errno that ended it; 0 where the peer closed in order.
  int error() const { return error_; }

 private:
  IoResult TlsResult(int n);

  const int fd_;
  SSL* ssl_ = nullptr;
  int error_ = 0;
};

}  // namespace mainstay::net
