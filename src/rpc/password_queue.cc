#include "rpc/password_queue.h"

#include <optional>
#include <utility>

#include "rpc/handler_util.h"

namespace mainstay::rpc {

void PasswordQueue::Run(const CallPtr& call, Fn work, Fn then) {
  Job job{call, std::move(work), std::move(then)};
  bool full = false;
  {
    MutexLock lock(mu_);
    full = busy_ && waiting_.size() >= kPasswordsPendingMax;
    if (busy_ && !full) {
      return waiting_.push_back(std::move(job));
    }
    busy_ = true;
  }
  if (full) {
    return FinishError(call, Error::kTooManyRequests);
  }
  Start(std::move(job));
}

void PasswordQueue::Start(Job job) {
  if (job.call->ended()) {
    return Next();
  }
  Loop& loop = job.call->loop();
  const CallPtr call = job.call;
  const bool taken = loop.RunInPool(
      std::move(job.work),
      [this, call, then = std::move(job.then)]() mutable {
        Next();
        if (!call->ended()) {
          then();
        }
      },
      call);
  if (!taken) {
    FinishError(call, Error::kTooManyRequests);
    Next();
  }
}

void PasswordQueue::Next() {
  std::optional<Job> next;
  {
    MutexLock lock(mu_);
    if (waiting_.empty()) {
      busy_ = false;
      return;
    }
    next = std::move(waiting_.front());
    waiting_.pop_front();
  }
  Loop& loop = next->call->loop();
  loop.Post([this, job = std::move(*next)]() mutable { Start(std::move(job)); });
}

}  // namespace mainstay::rpc
