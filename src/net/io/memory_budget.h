// Limits the memory that clients can make a server hold for their requests and unsent responses
// (--max-client-memory-bytes on the client port).
//
// Role        Each Server has one MemoryBudget, and each connection has a MemoryAccount in that
//             budget. Every buffer of the connection reports its size through a MemoryCharge. The
//             HTTP sessions consult the account to decide when to reject requests.
// Invariants  I1 The budget's total lags behind each account by at most 16 KiB. This way small
//                requests rarely write to the counter that all event loops share.
// Threads     MemoryBudget is thread-safe. An account and its charges are used only on their
//             connection's event loop.
// Ownership   The budget must outlive its accounts, and an account must outlive its charges.
// Limits      One account may use half of the budget. As the total grows, the server reacts in
//             steps:
//             - Large requests wait for permits, which cover 1/4.
//             - Above 1/2, responses are produced only as fast as clients read them, and requests
//               are read only as fast as they are answered.
//             - Above 3/4 for three seconds, connections that use more than an equal share must
//               cancel requests.
//             - Above the full budget, no account may grow beyond kSmallAccountBytes.
//             - Thousands of such accounts add up, so above 5/4 that size drops to a quarter.
#pragma once

#include <algorithm>
#include <atomic>
#include <cstddef>
#include <cstdint>
#include <string_view>

#include "base/common/log_limit.h"
#include "base/common/mutex.h"
#include "base/env/clock.h"
#include "net/io/permit_pool.h"

namespace mainstay::net {

// Even when the server's memory budget is exhausted, the server accepts requests on a connection
// that uses at most this much memory.
inline constexpr size_t kSmallAccountBytes = 32 << 10;
// The memory that a queued Buffer uses in addition to its contents.
inline constexpr size_t kBufferOverheadBytes = 48;

// Holds a Server's memory limit, and the total memory that all of its connections currently use.
class MemoryBudget {
 public:
  // See ServerOptions for `paced_bytes`.
  explicit MemoryBudget(size_t bytes_max, size_t paced_bytes = 0)
      : bytes_max_(bytes_max), paced_bytes_(paced_bytes) {}
  // Returns true if large messages need permits from the following pools.
  bool paces() const { return paced_bytes_ > 0; }
  PermitPool& request_permits() { return request_permits_; }
  PermitPool& response_permits() { return response_permits_; }
  // Returns true if responses wait for memory that only canceling unread responses can free.
  bool starved() const { return response_permits_.waiting() > 0 && used() > paced_bytes_ / 4 * 3; }
  // Returns true if so little memory is in use that requests need not wait. Permits alone would let
  // a client block the others by announcing messages that it never sends.
  bool roomy() const { return used() < paced_bytes_ / 8; }
  // Returns the number of messages that wait for a permit.
  size_t waiting() const { return request_permits_.waiting() + response_permits_.waiting(); }
  size_t bytes_max() const { return bytes_max_; }
  size_t used() const { return used_.load(std::memory_order_relaxed); }
  uint64_t refusals() const { return refusals_.load(std::memory_order_relaxed); }

 private:
  friend class MemoryAccount;
  bool ResponsesWait(int futile_seconds) const;
  bool scarce() const { return used() > paced_bytes_ / 2; }
  bool overdrawn() const {
    constexpr size_t kOverdraftBytesMin = 8 << 20;
    return used() > bytes_max_ &&
           used() - bytes_max_ > std::max(bytes_max_ / 4, kOverdraftBytesMin);
  }

  const size_t bytes_max_;
  const size_t paced_bytes_;
  PermitPool request_permits_{paced_bytes_ / 4};
  PermitPool response_permits_{paced_bytes_ / 4,
                               [this](int seconds) { return ResponsesWait(seconds); }};
  std::atomic<size_t> used_{0};
  std::atomic<size_t> accounts_{0};
  std::atomic<uint64_t> refusals_{0};
  Mutex mu_;
  LogLimit warnings_ ABSL_GUARDED_BY(mu_){std::chrono::seconds(1)};
};

// The memory usage of one connection.
class MemoryAccount {
 public:
  explicit MemoryAccount(MemoryBudget& budget);
  MemoryAccount(const MemoryAccount&) = delete;
  MemoryAccount& operator=(const MemoryAccount&) = delete;
  ~MemoryAccount();

  size_t used() const { return used_; }
  size_t bytes_max() const { return budget_.bytes_max() / 2; }
  // Returns true if this connection could use `headroom` more bytes without exceeding its own limit
  // or the server's budget. A connection that uses very little memory always gets true.
  bool Fits(size_t headroom = 0) const {
    return used_ <= (budget_.overdrawn() ? kSmallAccountBytes / 4 : kSmallAccountBytes) ||
           (used_ + headroom <= bytes_max() && budget_.used() + headroom <= budget_.bytes_max());
  }
  bool budget_half_used() const { return budget_.used() > budget_.bytes_max() / 2; }
  bool budget_exhausted() const { return budget_.used() > budget_.bytes_max(); }
  // Returns true if this connection should slow down, because it or the server is nearing its limit.
  bool scarce() const {
    return budget_.paces() && (used_ > budget_.paced_bytes_ / 8 * 3 || budget_.scarce());
  }
  // Returns true if memory is scarce, and this connection has a notable share in that.
  bool causes_scarcity() const {
    return scarce() && used_ > budget_.paced_bytes_ / 4 / budget_.accounts_.load();
  }
  MemoryBudget& budget() { return budget_; }
  // The number of permits that this connection holds or waits for.
  size_t& permit_count() { return permit_count_; }
  // Counts for how many consecutive seconds this connection has used more than an equal share of
  // memory while the server was short of it. MustShed() uses the count. Call this method once a
  // second.
  void Tick();
  // Returns true while this connection must cancel requests to free memory for other connections.
  bool MustShed() const;
  // Counts a request that was rejected for lack of memory, and logs a warning at most once a
  // second. Returns the error text for the client.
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
  // How many of this connection's bytes are included in the server-wide total
  // (MemoryBudget::used()). This value can lag behind used_.
  size_t published_ = 0;
  size_t permit_count_ = 0;
  int ticks_above_share_ = 0;
};

// Counts one buffer toward a connection's memory usage (its MemoryAccount). Set() updates the
// buffer's size, and the destructor subtracts the size again.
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
