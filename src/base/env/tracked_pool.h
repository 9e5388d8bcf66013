// TrackedPool wraps a longer-lived WorkPool. No job submitted through the wrapper runs after
// Close() has returned. A job may therefore safely use the object that owns the TrackedPool.
//
// Threads     Any thread may call TrySubmit(). Only the owner calls Close().
#pragma once

#include <memory>
#include <utility>

#include "absl/functional/any_invocable.h"

#include "base/common/mutex.h"
#include "base/env/executor.h"

namespace mainstay {

class TrackedPool : public WorkPool {
 public:
  explicit TrackedPool(WorkPool& pool) : pool_(pool), state_(std::make_shared<State>()) {}
  ~TrackedPool() override { Close(); }
  bool TrySubmit(absl::AnyInvocable<void()> work) override {
    return pool_.TrySubmit([state = state_, work = std::move(work)]() mutable {
      {
        MutexLock lock(state->mu);
        if (state->closed) {
          return;
        }
        ++state->running;
      }
      work();
      work = nullptr;  // Release the job's captures before Close() can return.
      MutexLock lock(state->mu);
      if (--state->running == 0) {
        state->idle.notify_all();
      }
    });
  }
  // Waits for the running jobs. Jobs that have not started yet will be skipped.
  void Close() {
    MutexLock lock(state_->mu);
    state_->closed = true;
    while (state_->running > 0) {
      state_->idle.wait(state_->mu);
    }
  }

 private:
  struct State {
    Mutex mu;
    CondVar idle;
    bool closed ABSL_GUARDED_BY(mu) = false;
    int running ABSL_GUARDED_BY(mu) = 0;
  };
  WorkPool& pool_;
  const std::shared_ptr<State> state_;
};

}  // namespace mainstay
