// LoopGate lets a background thread safely post a result to an object on an event loop, even if the
// object may be gone by then. The object closes the gate in its destructor, and a closed gate
// discards all posted work.
//
// Threads     Post() and PostShort() are thread-safe. Call Close() on the loop's thread, or on any
//             thread after the loop has stopped.
#pragma once

#include <memory>
#include <utility>

#include "absl/functional/any_invocable.h"

#include "base/common/mutex.h"
#include "net/io/loop.h"

namespace mainstay::net {

class LoopGate : public std::enable_shared_from_this<LoopGate> {
 public:
  // Returns an open gate that posts work to `loop`.
  static std::shared_ptr<LoopGate> Open(Loop& loop) {
    return std::shared_ptr<LoopGate>(new LoopGate(loop));
  }
  // Posts `work` to the event loop. If Close() is called before `work` starts, `work` is discarded.
  void Post(absl::AnyInvocable<void()> work) { PostWith(&Loop::Post, std::move(work)); }
  // Like Post(), for work that takes only microseconds. See Loop::PostShort().
  void PostShort(absl::AnyInvocable<void()> work) { PostWith(&Loop::PostShort, std::move(work)); }
  // Closes the gate. No work runs after this call, even if it has already been posted.
  void Close() {
    MutexLock lock(mu_);
    loop_ = nullptr;
  }

 private:
  explicit LoopGate(Loop& loop) : loop_(&loop) {}
  void PostWith(void (Loop::*post)(absl::AnyInvocable<void()>), absl::AnyInvocable<void()> work) {
    MutexLock lock(mu_);
    if (loop_ != nullptr) {
      (loop_->*post)([self = shared_from_this(), work = std::move(work)]() mutable {
        if (self->is_open()) {
          work();
        }
      });
    }
  }
  bool is_open() {
    MutexLock lock(mu_);
    return loop_ != nullptr;
  }
  Mutex mu_;
  Loop* loop_ ABSL_GUARDED_BY(mu_);
};

}  // namespace mainstay::net
