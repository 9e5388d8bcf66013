// The messages of the floor program, and the TLS connections and the event loop that carry them.
// Any failure ends the process.
#pragma once

#include <openssl/types.h>

#include <chrono>
#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <utility>
#include <vector>

namespace mainstay::bench {

inline constexpr size_t kWriteBytes = 600;

// Exits with status 1 unless `ok`. The message names `what` and the last system or TLS error.
void Require(bool ok, const std::string& what);

enum class Kind : uint8_t {
  kRequest,  // From the client to a member, and from a follower to the leader.
  kAppend,
  kAck,
  kCommit,
  kHeartbeat,  // The follower responds with a kAck.
  kResponse,
  kEvent,
};

// The header of a message. A link adds as many bytes of payload as the kind would really carry.
struct Message {
  Kind kind = Kind::kRequest;
  uint8_t origin = 0;     // The member that received the write from the client.
  uint8_t unwatched = 0;  // The one member that has no watcher for the write.
  uint64_t write = 0;     // The client's number for the write.
  uint64_t index = 0;     // The follower's last durable entry, or the leader's commit index.
};

// One end of a TLS 1.3 connection over loopback TCP.
class Link {
 public:
  // Returns both ends of a new connection, after the handshake. Each may go to another process.
  static std::pair<Link, Link> Connect();

  int fd() const;
  // Queues `message` as a message of the given kind.
  void Send(Kind kind, Message message);
  // Writes the queued messages together. What the socket does not take stays queued.
  void Flush();
  // Reads from the socket without blocking, and calls `handle` for each complete message.
  void Receive(const std::function<void(const Message&)>& handle);

 private:
  Link(SSL_CTX* context, int fd);

  std::shared_ptr<SSL> ssl_;
  std::string in_;
  std::string out_;
};

// Waits for messages on a set of links, and for a periodic timer.
class Loop {
 public:
  // A `period` of zero means no timer. The links must outlive the loop.
  Loop(std::vector<Link*> links, std::chrono::nanoseconds period);

  // Flushes all links, waits, and calls `handle` for all messages that have arrived, with the
  // position of their link. Returns the number of periods that have ended since the last call.
  uint64_t Turn(const std::function<void(size_t, const Message&)>& handle);

 private:
  const std::vector<Link*> links_;
  const int epoll_;
  const int timer_;
};

}  // namespace mainstay::bench
