// The `relay` command forwards TCP connections and adds a fixed delay in each direction. It
// simulates network latency between members on kernels that lack netem.
//
//   relay DELAY_US LISTEN_PORT:TARGET_PORT ...
//
// All ports are on 127.0.0.1. The relay runs until it is killed.
#include <arpa/inet.h>
#include <netinet/tcp.h>
#include <sys/socket.h>
#include <unistd.h>

#include <chrono>
#include <condition_variable>
#include <cstdio>
#include <cstdlib>
#include <deque>
#include <memory>
#include <mutex>
#include <string>
#include <thread>
#include <vector>

namespace {

using Clock = std::chrono::steady_clock;

[[noreturn]] void Die(const char* what) {
  std::perror(what);
  std::exit(1);
}

sockaddr_in Address(int port) {
  sockaddr_in address{};
  address.sin_family = AF_INET;
  address.sin_port = htons(static_cast<uint16_t>(port));
  address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
  return address;
}

// One direction of a connection. One thread reads chunks, and another writes each chunk after the
// delay.
class Pipe {
 public:
  Pipe(int from, int to, std::chrono::microseconds delay) : from_(from), to_(to), delay_(delay) {}

  void Read() {
    while (true) {
      std::string bytes(64 << 10, '\0');
      const ssize_t n = recv(from_, bytes.data(), bytes.size(), 0);
      bytes.resize(n > 0 ? static_cast<size_t>(n) : 0);
      const std::lock_guard lock(mutex_);
      chunks_.push_back({Clock::now() + delay_, std::move(bytes)});
      arrived_.notify_one();
      if (n <= 0) {
        return;
      }
    }
  }

  void Write() {
    while (true) {
      std::unique_lock lock(mutex_);
      arrived_.wait(lock, [this] { return !chunks_.empty(); });
      const Chunk chunk = std::move(chunks_.front());
      chunks_.pop_front();
      lock.unlock();
      std::this_thread::sleep_until(chunk.due);
      if (chunk.bytes.empty() || !SendAll(chunk.bytes)) {
        break;
      }
    }
    // Forward the end of the stream or the error to the other side, and unblock this pipe's reader.
    shutdown(to_, SHUT_WR);
    shutdown(from_, SHUT_RD);
  }

 private:
  struct Chunk {
    Clock::time_point due;
    std::string bytes;  // An empty string marks the end of the stream.
  };

  bool SendAll(const std::string& bytes) const {
    for (size_t sent = 0; sent < bytes.size();) {
      const ssize_t n = send(to_, bytes.data() + sent, bytes.size() - sent, MSG_NOSIGNAL);
      if (n <= 0) {
        return false;
      }
      sent += static_cast<size_t>(n);
    }
    return true;
  }

  const int from_;
  const int to_;
  const std::chrono::microseconds delay_;
  std::mutex mutex_;
  std::condition_variable arrived_;
  std::deque<Chunk> chunks_;
};

// Serves one connection until both directions have ended.
void Relay(int client, int target_port, std::chrono::microseconds delay) {
  const int server = socket(AF_INET, SOCK_STREAM, 0);
  const sockaddr_in address = Address(target_port);
  if (connect(server, reinterpret_cast<const sockaddr*>(&address), sizeof address) == 0) {
    const int on = 1;
    setsockopt(client, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
    setsockopt(server, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
    Pipe there(client, server, delay);
    Pipe back(server, client, delay);
    // These threads are joined at the end of the block, before the sockets are closed.
    const std::jthread a([&] { there.Read(); });
    const std::jthread b([&] { there.Write(); });
    const std::jthread c([&] { back.Read(); });
    back.Write();
  }
  close(server);
  close(client);
}

void Listen(int port, int target_port, std::chrono::microseconds delay) {
  const int listener = socket(AF_INET, SOCK_STREAM, 0);
  const int on = 1;
  setsockopt(listener, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on);
  const sockaddr_in address = Address(port);
  if (bind(listener, reinterpret_cast<const sockaddr*>(&address), sizeof address) != 0 ||
      listen(listener, 64) != 0) {
    Die("listen");
  }
  while (true) {
    const int client = accept(listener, nullptr, nullptr);
    if (client < 0) {
      Die("accept");
    }
    std::thread(Relay, client, target_port, delay).detach();
  }
}

}  // namespace

int main(int argc, char** argv) {
  if (argc < 3) {
    std::fprintf(stderr, "usage: relay DELAY_US LISTEN_PORT:TARGET_PORT ...\n");
    return 2;
  }
  std::vector<std::jthread> listeners;
  for (int i = 2; i < argc; ++i) {
    const std::string ports = argv[i];
    const int target = std::atoi(ports.substr(ports.find(':') + 1).c_str());
    listeners.emplace_back(Listen, std::atoi(ports.c_str()), target,
                           std::chrono::microseconds(std::atoi(argv[1])));
  }
}
