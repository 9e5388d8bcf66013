// ConnectionLimit: the one limit on the connections of a process, all ports together.
//
// Role        main derives it from the limit on open files, so that connections never take the
//             descriptors that the store and the log need.
// Invariants  I1 the slots in use never exceed the limit.
//             I2 each kind has slots that the other kinds cannot take: a flood on one port does
//             not close the others.
// Threads     Any.
// Ownership   It outlives its slots.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <memory>

#include "base/common/mutex.h"

namespace mainstay::net {

// kOutgoing is a call to another member on behalf of a client.
enum class ConnectionKind : uint8_t { kClient, kPeer, kMetrics, kOutgoing };

class ConnectionLimit {
 public:
  struct Release {
    void operator()(ConnectionLimit* limit) const;
    ConnectionKind kind;
  };
  // The right to one descriptor, until it is destroyed.
  using Slot = std::unique_ptr<ConnectionLimit, Release>;

  explicit ConnectionLimit(size_t connections_max);
  // Returns null if this kind has no slot left.
  Slot Acquire(ConnectionKind kind);
  // The slots that this kind can still acquire.
  size_t Available(ConnectionKind kind) const;

 private:
  static constexpr size_t kKinds = 4;
  size_t AvailableLocked(ConnectionKind kind) const ABSL_EXCLUSIVE_LOCKS_REQUIRED(mu_);

  const size_t connections_max_;
  const std::array<size_t, kKinds> reserved_;
  mutable Mutex mu_;
  std::array<size_t, kKinds> used_ ABSL_GUARDED_BY(mu_) = {};
};

}  // namespace mainstay::net
