// CallQueue limits how many calls run an expensive operation at the same time. A call that ends
// while it waits is skipped.
//
// Most turns go to the newest call. In a long queue, the oldest call is about to time out, so
// serving calls in arrival order would waste all the work. Every fourth turn still goes to the
// oldest call, so that no call waits forever.
//
// Threads     All event loops share one CallQueue. RunInPool() must be called on the
//             call's event loop.
// Limits      When `waiting_max` calls are waiting, further calls fail with kTooManyRequests.
#pragma once

#include <atomic>
#include <deque>

#include "absl/functional/any_invocable.h"

#include "api/rpc/call.h"
#include "base/common/mutex.h"

namespace mainstay::api {

class CallQueue {
 public:
  using Fn = absl::AnyInvocable<void()>;
  CallQueue(size_t running_max, size_t waiting_max)
      : running_max_(running_max), waiting_max_(waiting_max) {}

  // Runs `work` on the worker pool when the call's turn comes. Afterwards runs `then` on the call's event
  // loop, unless the call has ended. Does not block. If the pool is full, the call ends with
  // kTooManyRequests.
  void RunInPool(const CallPtr& call, Fn work, Fn then);

 private:
  struct Job {
    CallPtr call;
    Fn start;
  };
  // Runs `start` on the call's event loop as soon as fewer than `running_max` calls are running. If
  // `start` runs, the caller must call Leave() exactly once afterwards.
  void Enter(const CallPtr& call, Fn start);
  // Marks one running call as finished, and starts a waiting call.
  void Leave();
  void Start(Job job);  // Must run on the event loop of the job's call.

  const size_t running_max_;
  const size_t waiting_max_;
  std::atomic<size_t> started_{0};  // The number of calls that have had their turn.
  Mutex mu_;
  std::deque<Job> waiting_ ABSL_GUARDED_BY(mu_);
  size_t running_ ABSL_GUARDED_BY(mu_) = 0;
};

}  // namespace mainstay::api
