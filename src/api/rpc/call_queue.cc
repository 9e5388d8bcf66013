#include "api/rpc/call_queue.h"

#include <optional>
#include <utility>

#include "api/rpc/handler_util.h"

namespace mainstay::api {
namespace {

constexpr size_t kTurnsPerOldestCall = 4;

}  // namespace

void CallQueue::Enter(const CallPtr& call, Fn start) {
  Job job{call, std::move(start)};
  bool has_turn = false;
  {
    MutexLock lock(mu_);
    has_turn = running_ < running_max_;
    if (has_turn) {
      ++running_;
    } else if (waiting_.size() < waiting_max_) {
      return waiting_.push_back(std::move(job));
    }
  }
  if (!has_turn) {
    return FinishError(call, Error::kTooManyRequests);
  }
  Start(std::move(job));
}

void CallQueue::Start(Job job) {
  if (job.call->ended()) {
    return Leave();
  }
  ++started_;
  job.start();
}

void CallQueue::Leave() {
  std::optional<Job> next;
  {
    MutexLock lock(mu_);
    if (waiting_.empty()) {
      --running_;
      return;
    }
    if (started_ % kTurnsPerOldestCall == 0) {
      next = std::move(waiting_.front());
      waiting_.pop_front();
    } else {
      next = std::move(waiting_.back());
      waiting_.pop_back();
    }
  }
  Loop& loop = next->call->loop();
  loop.Post([this, job = std::move(*next)]() mutable { Start(std::move(job)); });
}

void CallQueue::RunInPool(const CallPtr& call, Fn work, Fn then) {
  Enter(call, [this, call, work = std::move(work), then = std::move(then)]() mutable {
    const bool taken = call->loop().RunInPool(
        std::move(work),
        [this, call, then = std::move(then)]() mutable {
          Leave();
          if (!call->ended()) {
            then();
          }
        },
        call);
    if (!taken) {
      FinishError(call, Error::kTooManyRequests);
      Leave();
    }
  });
}

}  // namespace mainstay::api
