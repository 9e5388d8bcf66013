// server::Responder: the duty to answer one request. It moves with the request from queue to queue.
//
// Invariants  I1 every request is answered exactly once: answering empties the Responder, and one
//                that is destroyed or overwritten before that fails a check.
// Threads     Any, one at a time. A refusal is an answer too, and may come from inside the call that
//             was given the Responder.
// Ownership   Borrows its sink, which must live until Server::Stop() has returned.
#pragma once

#include <cstdint>
#include <utility>
#include <vector>

#include "absl/functional/any_invocable.h"

#include "base/common/error.h"

namespace mainstay::server {

struct Reply;  // reply.h

// Receives answers, on several threads at once. Neither method may block.
class ReplySink {
 public:
  virtual ~ReplySink() = default;
  virtual void Deliver(uint64_t slot, Reply&& reply) = 0;
  // Ends a batch of answers and wakes the receiver once.
  virtual void Flush() = 0;
};

class Responder {
 public:
  // Drops the answer.
  Responder() = default;
  // Allocates nothing: `slot` tells the sink which request is meant.
  Responder(ReplySink* sink, uint64_t slot) : sink_(sink), slot_(slot) {}
  // Calls `then` on the answering thread. It must not block.
  static Responder Calling(absl::AnyInvocable<void(Reply&&)> then);

  Responder(Responder&& other) noexcept
      : sink_(std::exchange(other.sink_, nullptr)), slot_(other.slot_) {}
  Responder& operator=(Responder other) noexcept {
    std::swap(sink_, other.sink_);
    slot_ = other.slot_;
    return *this;
  }
  ~Responder() {
    if (sink_ != nullptr) [[unlikely]] {
      NeverAnswered();
    }
  }

  void Send(Reply&& reply);
  // An answer without a body.
  void Send(Error outcome);

 private:
  friend class ReplyBatch;
  [[noreturn]] static void NeverAnswered();

  ReplySink* sink_ = nullptr;
  uint64_t slot_ = 0;
};

// Delivers many answers and wakes each of their sinks once. Each task has its own.
class ReplyBatch {
 public:
  void Add(Responder& responder, Reply&& reply);
  void Add(Responder& responder, Error outcome);
  void Flush();

 private:
  std::vector<ReplySink*> sinks_;  // a handful at most
};

}  // namespace mainstay::server
