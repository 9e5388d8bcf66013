// ConnectionLimit caps the number of connections of the process, across all ports.
//
// Role        The limit is derived from the process's limit on open files, so that connections can
//             never use up the file descriptors that the store and the WAL need. Each connection
//             holds one slot.
// Invariants  I1 The number of slots in use never exceeds the limit.
//             I2 Each kind of connection has reserved slots, so a flood on one port cannot lock out
//                the other ports.
// Threads     All methods are thread-safe.
// Ownership   The ConnectionLimit must outlive its slots.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>

#include "base/common/mutex.h"

namespace mainstay::net {

// What a connection is used for. kOutgoing is a connection on which this member sends an HTTP
// request to another member, for example on behalf of a client.
enum class ConnectionKind : uint8_t { kClient, kPeer, kMetrics, kOutgoing };

// When the servers close established connections. See net/server/connection_shedder.h.
struct Shedding {
  // Returns true while the process has nearly run out of memory. It must be thread-safe, or null.
  std::function<bool()> memory_is_exhausted;
  // How many connections the client port keeps in any case. Each other port keeps half as many.
  size_t spared = 0;
};

class ConnectionLimit {
 public:
  struct Release {
    void operator()(ConnectionLimit* limit) const;
    ConnectionKind kind;
  };
  // Permission to keep one connection open. Destroying the slot releases it.
  using Slot = std::unique_ptr<ConnectionLimit, Release>;

  explicit ConnectionLimit(size_t connections_max, Shedding shedding = {});
  // Returns a slot, which permits one open connection of this kind. Returns null if the limit has
  // been reached.
  Slot Acquire(ConnectionKind kind);
  // Returns how many more connections of this kind may be opened.
  size_t Available(ConnectionKind kind) const;
  const Shedding& shedding() const { return shedding_; }

 private:
  static constexpr size_t kKinds = 4;
  size_t AvailableLocked(ConnectionKind kind) const ABSL_EXCLUSIVE_LOCKS_REQUIRED(mu_);

  const size_t connections_max_;
  const Shedding shedding_;
  const std::array<size_t, kKinds> reserved_;
  mutable Mutex mu_;
  std::array<size_t, kKinds> used_ ABSL_GUARDED_BY(mu_) = {};
};

}  // namespace mainstay::net
