#include "net/io/memory_budget.h"

#include <algorithm>
#include <utility>

#include "base/common/check.h"
#include "base/common/log.h"

namespace mainstay::net {
namespace {
// When the server is short of memory, it cancels requests on connections that use more than an
// equal share. It first waits this many seconds, so that an ordinary burst of requests can finish.
constexpr int kTicksBeforeShedding = 3;
}  // namespace

// Responses first wait for clients to read. If those do not, responses fill the budget until it is
// starved(), and wait for cancellations. If that fails too, only the hard limit remains.
bool MemoryBudget::ResponsesWait(int futile_seconds) const {
  return futile_seconds == 0
             ? scarce()
             : futile_seconds <= kTicksBeforeShedding + 1 && used() > paced_bytes_ / 16 * 13;
}

MemoryAccount::MemoryAccount(MemoryBudget& budget) : budget_(budget) {
  ++budget_.accounts_;
}

MemoryAccount::~MemoryAccount() {
  MS_CHECK(used_ == 0);
  Publish();
  --budget_.accounts_;
}

void MemoryAccount::Publish() {
  if (used_ != published_) {
    // If used_ is less than published_, the unsigned difference wraps around, so fetch_add()
    // correctly decreases the total.
    budget_.used_.fetch_add(used_ - published_, std::memory_order_relaxed);
    if (std::exchange(published_, used_) > used_) {
      budget_.response_permits_.Poll();
    }
  }
}

bool MemoryAccount::AboveShare() const {
  const size_t target = budget_.bytes_max() / 4 * 3;
  return used_ > kSmallAccountBytes && budget_.used() > target &&
         used_ > target / budget_.accounts_.load();
}

void MemoryAccount::Tick() {
  Publish();
  ticks_above_share_ = AboveShare() ? std::min(ticks_above_share_ + 1, kTicksBeforeShedding) : 0;
}

bool MemoryAccount::MustShed() const {
  return ticks_above_share_ == kTicksBeforeShedding && AboveShare();
}

std::string_view MemoryAccount::RecordRefusal(std::string_view address, MonoTime now) {
  // Choose the error text for the limit that is closer to being exhausted. The comparison doubles
  // this connection's usage, because a connection's limit is half of the server's.
  const std::string_view text = 2 * used_ >= budget_.used()
                                    ? "mainstay: the memory budget of this connection is used up"
                                    : "mainstay: the memory budget of all connections is used up";
  const uint64_t refusals = ++budget_.refusals_;
  if (MutexLock lock(budget_.mu_); budget_.warnings_.Allow(now)) {
    MS_LOG(kWarn, "refused a request; see --max-client-memory-bytes")
        .Str("remote-addr", address)
        .Unsigned("connection-bytes", used_)
        .Unsigned("total-bytes", budget_.used())
        .Unsigned("refused-total", refusals)
        .Error(text);
  }
  return text;
}

}  // namespace mainstay::net
