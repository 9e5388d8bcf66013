// WaitingResponders holds requests that either of two events can complete, such as the end of a job
// or a shutdown. The event that comes first takes the Responder, and the other one finds none.
//
// Threads     All methods are thread-safe.
#pragma once

#include <cstdint>
#include <map>
#include <utility>

#include "base/common/mutex.h"
#include "member/request/responder.h"

namespace mainstay::member {

class WaitingResponders {
 public:
  // Stores `responder`, and returns the number with which to take it.
  uint64_t Add(Responder responder) {
    MutexLock lock(mu_);
    waiting_.emplace(++last_, std::move(responder));
    return last_;
  }
  // Returns an empty Responder, which drops its reply, if `number` has already been taken.
  Responder Take(uint64_t number) {
    MutexLock lock(mu_);
    auto node = waiting_.extract(number);
    return node.empty() ? Responder() : std::move(node.mapped());
  }
  std::map<uint64_t, Responder> TakeAll() {
    MutexLock lock(mu_);
    return std::exchange(waiting_, {});
  }

 private:
  Mutex mu_;
  uint64_t last_ ABSL_GUARDED_BY(mu_) = 0;
  std::map<uint64_t, Responder> waiting_ ABSL_GUARDED_BY(mu_);
};

}  // namespace mainstay::member
