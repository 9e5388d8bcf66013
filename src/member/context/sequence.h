// Minimal C++20 coroutine support. It lets a request with several asynchronous steps be written as
// straight-line code:
//
//   Sequence Example(Consensus& consensus, Responder responder) {
//     Step step;
//     consensus.ReadBarrier(step.responder());
//     Reply reply = co_await step;
//     responder.Send(reply.error);
//   }
//
// Threads     There is no scheduler. A coroutine starts on its caller's thread. After each step it
//             resumes, like a callback, on the thread that completed the step. It must not block.
// Ownership   A coroutine frees itself when it returns. It always returns, because every Responder
//             is eventually completed. A coroutine outlives its caller's stack frame, so it must
//             take by value any argument that does not live as long as the member.
#pragma once

#include <atomic>
#include <coroutine>
#include <exception>
#include <utility>

#include "member/request/reply.h"
#include "member/state/shared_state.h"

namespace mainstay::member {

// The return type of a coroutine that starts immediately and that nobody waits for.
struct Sequence {
  struct promise_type {
    Sequence get_return_object() { return {}; }
    std::suspend_never initial_suspend() noexcept { return {}; }
    std::suspend_never final_suspend() noexcept { return {}; }
    void return_void() {}
    void unhandled_exception() { std::terminate(); }
  };
};

// An awaitable for the Reply of one asynchronous operation at a time. The reply may arrive before
// the co_await begins. A Step can be reused after each co_await.
class Step {
 public:
  // Returns a Responder that delivers its Reply to the coroutine that awaits this Step.
  Responder responder() {
    return Responder::Calling([this](Reply&& reply) { Complete(std::move(reply)); });
  }
  // Stores `reply` and, if the coroutine is already waiting, resumes it on this thread.
  void Complete(Reply&& reply) {
    reply_ = std::move(reply);
    if (one_arrived_.exchange(true)) {
      waiting_.resume();
    }
  }

  bool await_ready() const { return false; }
  bool await_suspend(std::coroutine_handle<> waiting) {
    waiting_ = waiting;
    return !one_arrived_.exchange(true);
  }
  Reply await_resume() {
    one_arrived_ = false;
    return std::move(reply_);
  }

 private:
  Reply reply_;
  std::coroutine_handle<> waiting_;
  // Set by whichever of Complete() and await_suspend() runs first. The two may run in either order,
  // on different threads. The one that finds the flag already set continues the coroutine.
  std::atomic<bool> one_arrived_ = false;
};

// Returns a successful reply that carries the member's current revision and term.
inline Reply CurrentReply(const SharedState& shared, ReplyBody body = {}) {
  return {Error::kOk, shared.revision.load(), shared.applied_term.load(), std::move(body)};
}

}  // namespace mainstay::member
