// Coroutines that make all of their decisions on the timer thread. A round starts an operation on
// another thread, waits for the result, and continues on the timer thread. Its fields therefore
// need no locks:
//
//   void Monitor::Tick() {
//     if (!comparison_.running()) {
//       comparison_ = Compare();
//     }
//   }
//   Round Monitor::Compare() {
//     Pending responses = c_.Ask(c_.Others(), transport::CallOf(kStateHashRoute), kTimeout);
//     Judge(co_await responses);
//   }
//
// A client's request must not wait for the timer thread, and uses a Sequence (sequence.h) instead.
//
// Threads     Mailbox::Post() and the callback of a Pending may be called on any thread. Everything
//             else belongs to the timer thread, or to the member's owner once that thread has
//             ended.
// Ownership   A Round owns its coroutine. Destroying it abandons the coroutine, and a result that
//             arrives later is dropped. The Mailbox must outlive all operations.
// Limits      The Mailbox holds one item for each operation that has finished.
#pragma once

#include <coroutine>
#include <exception>
#include <memory>
#include <optional>
#include <utility>
#include <vector>

#include "absl/functional/any_invocable.h"

#include "base/common/check.h"
#include "base/common/queue.h"
#include "member/state/shared_state.h"

namespace mainstay::member {

// Carries work from other threads to the timer thread.
class Mailbox {
 public:
  explicit Mailbox(Waker& timer) : timer_(timer) {}

  // Queues `work`, which never runs if the member stops first. The caller must bound the number of
  // items that it posts.
  void Post(absl::AnyInvocable<void()> work) {
    // If the queue was not empty, an earlier call has already woken the timer thread.
    if (queue_.Push(std::move(work)) == Queue::PushResult::kPushedFirst) {
      timer_.Wake();
    }
  }
  // Runs the work that is queued now. Returns true if there was any.
  bool Drain() {
    std::vector<absl::AnyInvocable<void()>> items;
    queue_.PopAll(&items);
    for (auto& work : items) {
      work();
    }
    return !items.empty();
  }

 private:
  using Queue = BoundedQueue<absl::AnyInvocable<void()>>;
  Waker& timer_;
  Queue queue_{0};  // It has no limit, because a dropped result would leave a Round waiting.
};

// The future result of one operation. A Round can await it once.
template <class T>
class [[nodiscard]] Pending {
  struct State {
    std::optional<T> result;
    std::coroutine_handle<> waiting;
  };

 public:
  explicit Pending(Mailbox& mailbox) : mailbox_(mailbox) {}
  Pending(Pending&&) noexcept = default;

  // Returns the function with which the operation delivers its result.
  auto callback() {
    // The pointer is weak, so that a late result does not resume a Round that has been destroyed.
    return [&mailbox = mailbox_, weak = std::weak_ptr(state_)](T result) {
      mailbox.Post([weak, value = std::move(result)]() mutable {
        if (const std::shared_ptr<State> state = weak.lock()) {
          MS_CHECK(!state->result);
          state->result = std::move(value);
          if (state->waiting) {
            state->waiting.resume();
          }
        }
      });
    };
  }

  struct Awaiter {
    bool await_ready() const { return state->result.has_value(); }
    void await_suspend(std::coroutine_handle<> waiting) { state->waiting = waiting; }
    T await_resume() { return *std::move(state->result); }
    State* state;
  };
  Awaiter awaiter() { return {state_.get()}; }

 private:
  Mailbox& mailbox_;
  std::shared_ptr<State> state_ = std::make_shared<State>();
};

// The return type of a coroutine that starts immediately and runs on the timer thread.
class [[nodiscard]] Round {
 public:
  struct promise_type {
    Round get_return_object() {
      return Round(std::coroutine_handle<promise_type>::from_promise(*this));
    }
    std::suspend_never initial_suspend() noexcept { return {}; }
    // The finished coroutine stays alive, because running() and ~Round() still use its handle.
    std::suspend_always final_suspend() noexcept { return {}; }
    void return_void() {}
    void unhandled_exception() { std::terminate(); }
    // Only a Pending can be awaited, because anything else could resume on another thread. It must
    // be a variable, because GCC 12 destroys some temporaries of a co_await expression twice.
    template <class T>
    auto await_transform(Pending<T>& pending) {
      return pending.awaiter();
    }
  };

  Round() = default;
  Round(Round&& other) noexcept : coroutine_(std::exchange(other.coroutine_, {})) {}
  // REQUIRES: !running(). Replacing a running round would silently drop its decision.
  Round& operator=(Round&& next) noexcept {
    MS_CHECK(!running());
    std::swap(coroutine_, next.coroutine_);
    return *this;
  }
  ~Round() {
    if (coroutine_) {
      coroutine_.destroy();
    }
  }

  // Returns true if the coroutine is waiting for a result.
  bool running() const { return coroutine_ && !coroutine_.done(); }

 private:
  explicit Round(std::coroutine_handle<> coroutine) : coroutine_(coroutine) {}
  std::coroutine_handle<> coroutine_;
};

}  // namespace mainstay::member
