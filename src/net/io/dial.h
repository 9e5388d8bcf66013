// Dial opens a connection to a server that may have several addresses, of which some may not work.
//
// Role        If an address does not respond within kNextAddressDelay, the next one is tried in
//             parallel, and the first connection wins. IPv4 and IPv6 addresses take turns.
// Threads     Create and destroy a Dial on the loop's thread. Destroying it cancels it.
// Limits      Each address gets DialOptions::timeout, which also bounds the number of open sockets.
// Sources     RFC 8305, "Happy Eyeballs".
#pragma once

#include <chrono>
#include <string>
#include <vector>

#include "absl/functional/any_invocable.h"

#include "base/env/address.h"
#include "net/io/loop_timer.h"

namespace mainstay::net {

inline constexpr std::chrono::milliseconds kNextAddressDelay{200};

struct DialOptions {
  std::chrono::nanoseconds timeout;
  // The local IP address to connect from. Only addresses of its family are then tried. If it is
  // empty, or the server has no such address, the kernel chooses.
  std::string source_ip{};
  // If it is not 0, an address that does not respond is dialed again at this interval, with one extra
  // socket. The kernel would wait a second, and keep the port and thereby the network path.
  std::chrono::nanoseconds redial_interval{0};
};

struct DialResult {
  int fd = -1;  // The connected, non-blocking socket, which the receiver owns. -1 after a failure.
  SocketAddress address{};  // The address that `fd` or `error` belongs to.
  // The errno value of a failure. It is a refusal only if every address refused the connection.
  int error = 0;
  // Returns true if nobody listens at the address.
  bool refused() const;
};

class Dial {
 public:
  using Done = absl::AnyInvocable<void(DialResult)>;
  // Starts connecting. `done` is called once, after the constructor has returned, and may destroy
  // this object. REQUIRES: `addresses` is not empty.
  Dial(Loop& loop, std::vector<SocketAddress> addresses, const DialOptions& options, Done done);
  Dial(const Dial&) = delete;
  Dial& operator=(const Dial&) = delete;
  ~Dial() { Cancel(); }

 private:
  class Attempt;
  void TryNext();
  // Starts an attempt. Returns 0, or an errno value.
  int Begin(const SocketAddress& address);
  void ScheduleRedial();
  void OnResult(const DialResult& result);
  void Cancel();

  Loop& loop_;
  const std::chrono::nanoseconds timeout_;
  const std::chrono::nanoseconds redial_interval_;
  Done done_;
  SocketAddress source_;  // Its length is 0 if the kernel chooses the source address.
  std::vector<SocketAddress> addresses_;
  size_t tried_ = 0;
  std::vector<Attempt*> attempts_;  // The loop owns them.
  Attempt* extra_ = nullptr;        // The one of them that repeats another, or null.
  DialResult failure_;
  LoopTimer next_;
  LoopTimer redial_;
};

}  // namespace mainstay::net
