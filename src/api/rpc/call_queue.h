// CallQueue: lets only a few calls at a time do something expensive. The others wait in the order of
// their arrival. A call that ends while it waits is skipped.
//
// Threads  Shared by all loops. Enter() and RunInPool() are called on the call's loop.
// Limits   When `waiting_max` calls wait, further ones fail with kTooManyRequests.
#pragma once

#include <deque>

#include "absl/functional/any_invocable.h"

#include "api/rpc/call.h"
#include "base/common/mutex.h"

namespace mainstay::rpc {

class CallQueue {
 public:
  using Fn = absl::AnyInvocable<void()>;
  CallQueue(size_t running_max, size_t waiting_max)
      : running_max_(running_max), waiting_max_(waiting_max) {}

  // Runs `start` on the call's loop when the call has its turn. If `start` runs, the caller must
  // call Leave() exactly once afterwards.
  void Enter(const CallPtr& call, Fn start);
  // Ends a turn, and gives it to the call that has waited longest.
  void Leave();
  // Uses a turn to run `work` on the pool. Then runs `then` on the call's loop, unless the call has
  // ended. A full pool ends the call with kTooManyRequests.
  void RunInPool(const CallPtr& call, Fn work, Fn then);

 private:
  struct Job {
    CallPtr call;
    Fn start;
  };
  void Start(Job job);  // on the loop of its call

  const size_t running_max_;
  const size_t waiting_max_;
  Mutex mu_;
  std::deque<Job> waiting_ ABSL_GUARDED_BY(mu_);
  size_t running_ ABSL_GUARDED_BY(mu_) = 0;
};

}  // namespace mainstay::rpc
