// A Permit is the right to bring a large message into memory. Streams wait for permits, so that a
// flood slows down before it exhausts the memory budget (net/io/memory_budget.h).
//
// Invariants  I1 A pool that has lent nothing grants a permit of any size.
//             I2 Connections take turns. A quarter of the pool is kept for connections that want
//                only one permit, so that they need not wait for a flood.
// Threads     PermitPool is thread-safe. Only one thread may use the permits of one connection.
// Ownership   A pool must outlive its permits.
#pragma once

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <utility>

#include "base/common/mutex.h"
#include "base/env/clock.h"

namespace mainstay::net {

class Permit;

class PermitPool {
 public:
  // Lends up to `bytes_max`. While `full` returns true, the pool lends nothing. Its argument
  // counts the seconds in which waiting has freed no memory, so that it can relent step by step.
  explicit PermitPool(size_t bytes_max, std::function<bool(int)> full = nullptr)
      : bytes_max_(bytes_max), full_(std::move(full)) {}

  // Grants the waiting permits that fit. Call it when the result of `full` may have changed.
  void Poll();
  // Call this about once a second while permits wait. It counts the seconds with hardly any grants.
  void Tick(MonoTime now);
  // Returns the number of permits that wait.
  size_t waiting() const { return waiting_count_.load(); }

 private:
  friend class Permit;
  using Waiting = std::multimap<uint64_t, Permit*>;  // By the round in which a permit is due.
  bool MayLend() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mu_);
  void GrantWaiting() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mu_);

  const size_t bytes_max_;
  const std::function<bool(int)> full_;
  std::atomic<size_t> waiting_count_{0};
  Mutex mu_;
  Waiting waiting_ ABSL_GUARDED_BY(mu_);
  uint64_t round_ ABSL_GUARDED_BY(mu_) = 0;
  size_t lent_ ABSL_GUARDED_BY(mu_) = 0;
  // How much is in use of the quarter that is kept for connections that want only one permit.
  size_t lent_from_reserve_ ABSL_GUARDED_BY(mu_) = 0;
  MonoTime counting_since_ ABSL_GUARDED_BY(mu_) = kNever;
  size_t grants_counted_ ABSL_GUARDED_BY(mu_) = 0;
  int futile_seconds_ ABSL_GUARDED_BY(mu_) = 0;
};

class Permit {
 public:
  // Asks for `bytes`. `count` is the connection's number of permits, which this object maintains. If
  // the permit has to wait, any thread later calls `on_grant`, which must not use the pool.
  Permit(PermitPool& pool, size_t bytes, size_t& count, std::function<void()> on_grant);
  Permit(const Permit&) = delete;
  Permit& operator=(const Permit&) = delete;
  // Returns the bytes to the pool, or stops waiting for them.
  ~Permit();

  // Returns true if the permit did not have to wait.
  bool immediate() const { return immediate_; }

 private:
  friend class PermitPool;
  enum class State : uint8_t { kWaiting, kLent, kLentFromReserve };

  PermitPool& pool_;
  const size_t bytes_;
  size_t& count_;
  bool immediate_ = false;
  // The pool's mutex guards the remaining fields.
  State state_ = State::kWaiting;
  PermitPool::Waiting::iterator place_;
  std::function<void()> on_grant_;
};

}  // namespace mainstay::net
