// A TCP proxy on loopback that lets a test stall connections and count them.
#pragma once

#include <gtest/gtest.h>
#include <netinet/in.h>
#include <poll.h>
#include <sys/socket.h>
#include <unistd.h>

#include <array>
#include <atomic>
#include <list>
#include <thread>
#include <vector>

namespace mainstay::transport {

// Returns the socket address 127.0.0.1:`port`.
inline sockaddr_in Loopback(int port) {
  sockaddr_in out{};
  out.sin_family = AF_INET;
  out.sin_port = htons(static_cast<uint16_t>(port));
  out.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
  return out;
}

// Returns a socket that listens on a free loopback port, and stores that port in `*port`.
inline int ListenOnLoopback(int* port) {
  const int fd = ::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
  sockaddr_in address = Loopback(0);
  socklen_t length = sizeof address;
  EXPECT_EQ(::bind(fd, reinterpret_cast<sockaddr*>(&address), length), 0);
  EXPECT_EQ(::listen(fd, 64), 0);
  ::getsockname(fd, reinterpret_cast<sockaddr*>(&address), &length);
  *port = ntohs(address.sin_port);
  return fd;
}

class Relay {
 public:
  Relay() : listener_(ListenOnLoopback(&port_)) {}
  ~Relay() {
    stop_ = true;
    thread_.join();
    for (const Pair& pair : pairs_) {
      ::close(pair.ends[0]);
      ::close(pair.ends[1]);
    }
    ::close(listener_);
  }
  int port() const { return port_; }
  // Starts forwarding the connections that arrive on port() to the loopback port `to`.
  void Start(int to) {
    to_ = to;
    thread_ = std::thread([this] { Run(); });
  }
  // Stops forwarding data on all existing connections, but keeps them open. New connections work
  // normally.
  void Freeze() { frozen_before_ = accepted_.load(); }
  // Forwards the data of the frozen connections again.
  void Thaw() { frozen_before_ = 0; }
  // Returns the number of connections that have been forwarded so far.
  int accepted() const { return accepted_; }

 private:
  struct Pair {
    int number;
    std::array<int, 2> ends;
  };
  void Run() {
    while (!stop_) {
      std::vector<pollfd> waits{{listener_, POLLIN, 0}};
      for (const Pair& pair : pairs_) {
        const bool frozen = pair.number <= frozen_before_;
        for (const int end : pair.ends) {
          waits.push_back({frozen ? -1 : end, POLLIN, 0});
        }
      }
      ::poll(waits.data(), waits.size(), 5);
      size_t at = 1;
      for (auto pair = pairs_.begin(); pair != pairs_.end();) {
        bool open = true;
        for (size_t i = 0; i < 2; ++i) {
          // Freeze() may have been called during the poll.
          open = (waits[at++].revents == 0 || pair->number <= frozen_before_ ||
                  Pass(pair->ends[i], pair->ends[1 - i])) &&
                 open;
        }
        if (open) {
          ++pair;
          continue;
        }
        ::close(pair->ends[0]);
        ::close(pair->ends[1]);
        pair = pairs_.erase(pair);
      }
      if (waits[0].revents != 0) {
        const int from = ::accept(listener_, nullptr, nullptr);
        const int to = ::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
        const sockaddr_in address = Loopback(to_);
        if (::connect(to, reinterpret_cast<const sockaddr*>(&address), sizeof address) == 0) {
          pairs_.push_back({++accepted_, {from, to}});
        } else {
          ::close(from);
          ::close(to);
        }
      }
    }
  }
  static bool Pass(int from, int to) {
    std::array<char, 65536> buffer;
    const ssize_t n = ::recv(from, buffer.data(), buffer.size(), 0);
    return n > 0 && ::send(to, buffer.data(), static_cast<size_t>(n), MSG_NOSIGNAL) == n;
  }

  int port_ = 0;
  const int listener_;
  std::atomic<int> to_{0};
  std::atomic<bool> stop_{false};
  std::atomic<int> accepted_{0}, frozen_before_{0};
  std::list<Pair> pairs_;
  std::thread thread_;
};

}  // namespace mainstay::transport
