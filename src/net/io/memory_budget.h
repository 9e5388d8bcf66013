// The memory that the other ends of connections can make a server hold.
//
// Role        A Server has one MemoryBudget, each connection a MemoryAccount in it, and each holder
//             of memory a MemoryCharge on that account. Sessions ask the account what to refuse.
// Invariants  I1 the budget's total is within 16 KiB per account of the true sum, so that small
//             calls never write to memory that the loops share.
// Threads     MemoryBudget: any. An account and its charges: the connection's loop.
// Ownership   The budget outlives its accounts, and an account its charges.
// Limits      One account may use half of the budget. With the total above
//               1/2   answers are produced only as fast as they are read;
//               3/4   for three ticks, accounts above the average give memory back;
//               1     no account grows beyond kSmallAccountBytes.
#pragma once

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <string_view>

#include "base/env/clock.h"

namespace mainstay::net {

// A connection that holds no more than this is always served.
inline constexpr size_t kSmallAccountBytes = 32 << 10;
// What a queued Buffer costs beside its bytes.
inline constexpr size_t kPieceOverheadBytes = 48;

class MemoryBudget {
 public:
  explicit MemoryBudget(size_t bytes_max) : bytes_max_(bytes_max) {}
  size_t bytes_max() const { return bytes_max_; }
  size_t used() const { return used_.load(std::memory_order_relaxed); }
  uint64_t refusals() const { return refusals_.load(std::memory_order_relaxed); }

 private:
  friend class MemoryAccount;
  const size_t bytes_max_;
  std::atomic<size_t> used_{0};
  std::atomic<size_t> accounts_{0};
  std::atomic<uint64_t> refusals_{0};
  std::atomic<MonoTime> next_log_{MonoTime::min()};
};

class MemoryAccount {
 public:
  explicit MemoryAccount(MemoryBudget& budget);
  MemoryAccount(const MemoryAccount&) = delete;
  MemoryAccount& operator=(const MemoryAccount&) = delete;
  ~MemoryAccount();

  size_t used() const { return used_; }
  size_t bytes_max() const { return budget_.bytes_max() / 2; }
  // True if the account is within both limits, with `headroom` bytes to spare.
  bool Fits(size_t headroom = 0) const {
    return used_ <= kSmallAccountBytes ||
           (used_ + headroom <= bytes_max() && budget_.used() + headroom <= budget_.bytes_max());
  }
  bool budget_half_used() const { return budget_.used() > budget_.bytes_max() / 2; }
  // Call once a second.
  void Tick();
  // True while the connection must end requests to make room for other connections.
  bool MustShed() const;
  // Counts a refusal and logs at most one a second. Returns the text for the client.
  std::string_view RecordRefusal(std::string_view address, MonoTime now);

 private:
  friend class MemoryCharge;
  static constexpr size_t kPublishBytes = 16 << 10;
  void Replace(size_t before, size_t after) {
    used_ = used_ - before + after;
    if (used_ > published_ + kPublishBytes || published_ > used_ + kPublishBytes) {
      Publish();
    }
  }
  void Publish();
  bool AboveShare() const;

  MemoryBudget& budget_;
  size_t used_ = 0;
  size_t published_ = 0;  // this account's part of the budget's total
  int ticks_above_share_ = 0;
};

// Bytes that count in an account until the charge is destroyed.
class MemoryCharge {
 public:
  explicit MemoryCharge(MemoryAccount& account) : account_(account) {}
  MemoryCharge(const MemoryCharge&) = delete;
  MemoryCharge& operator=(const MemoryCharge&) = delete;
  ~MemoryCharge() { Set(0); }
  void Set(size_t bytes) {
    account_.Replace(bytes_, bytes);
    bytes_ = bytes;
  }
  size_t bytes() const { return bytes_; }

 private:
  MemoryAccount& account_;
  size_t bytes_ = 0;
};

}  // namespace mainstay::net
