// A request that takes several steps, written from top to bottom as a C++20 coroutine:
//
//   Sequence Example(Consensus& consensus, Responder responder) {
//     Step step;
//     consensus.ReadBarrier(step.responder());
//     Reply reply = co_await step;
//     responder.Send(reply.error);
//   }
//
// Threads    There is no scheduler. A sequence starts in its caller and goes on, like a callback, on
//            the thread that answers each step. It must not block.
// Ownership  It frees itself when it returns. Every Responder is answered, so it always gets there.
//            Arguments that do not outlive the member are taken by value.
#pragma once

#include <atomic>
#include <coroutine>
#include <exception>
#include <utility>

#include "member/request/reply.h"
#include "member/state/shared_state.h"

namespace mainstay::server {

struct Sequence {
  struct promise_type {
    Sequence get_return_object() { return {}; }
    std::suspend_never initial_suspend() noexcept { return {}; }
    std::suspend_never final_suspend() noexcept { return {}; }
    void return_void() {}
    void unhandled_exception() { std::terminate(); }
  };
};

// Waits for one answer at a time, which may come before the wait begins.
class Step {
 public:
  Responder responder() {
    return Responder::Calling([this](Reply&& reply) { Complete(std::move(reply)); });
  }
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
  // Of the answer and the wait, the one that comes second continues the sequence.
  std::atomic<bool> one_arrived_ = false;
};

// A successful reply with the member's present revision and term.
inline Reply CurrentReply(const SharedState& shared, ReplyBody body = {}) {
  return {Error::kOk, shared.revision.load(), shared.applied_term.load(), std::move(body)};
}

}  // namespace mainstay::server
