#include "base/env/activity.h"

#include <pthread.h>

#include <algorithm>
#include <ctime>

#include "base/common/check.h"

namespace mainstay {

Activity::Scope::Scope(Activity& activity) {
  clockid_t own = 0;
  MS_CHECK_EQ(::pthread_getcpuclockid(::pthread_self(), &own), 0);
  activity.began_.store(true, std::memory_order_relaxed);
  for (std::atomic<int>& slot : activity.clocks_) {
    if (int vacant = 0; slot.compare_exchange_strong(vacant, own, std::memory_order_relaxed)) {
      slot_ = &slot;
      return;
    }
  }
}

Activity::Scope::~Scope() {
  if (slot_ != nullptr) {
    slot_->store(0, std::memory_order_relaxed);
  }
}

int64_t Activity::Sample(bool queued) {
  bool attended = began_.exchange(false);
  int64_t longest = 0;
  for (size_t i = 0; i < kThreadsMax; ++i) {
    const clockid_t id = clocks_[i].load();
    attended = attended || id != 0;
    timespec used{};
    // The call fails if the thread has just exited. An unknown CPU time proves no stall.
    if (id == 0 || ::clock_gettime(id, &used) != 0) {
      observed_[i] = {};
      continue;
    }
    const int64_t cpu_ns = int64_t{used.tv_sec} * 1'000'000'000 + used.tv_nsec;
    observed_[i] = {cpu_ns, cpu_ns == observed_[i].cpu_ns ? observed_[i].still + 1 : 0};
    longest = std::max(longest, observed_[i].still);
  }
  unattended_ = queued && !attended ? unattended_ + 1 : 0;
  return std::max(longest, unattended_);
}

}  // namespace mainstay
