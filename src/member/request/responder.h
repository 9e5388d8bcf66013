// A Responder is a move-only handle through which exactly one reply is sent for a request. It moves
// with the request from queue to queue, and the code that holds it must send the reply.
//
// Invariants  I1 Every request gets exactly one reply. Sending the reply empties the Responder, and
//                destroying or overwriting a Responder that is not empty fails a check. A forgotten
//                reply would otherwise leave its call or its coroutine waiting forever.
// Threads     Any thread may use a Responder, but only one at a time. An error reply may be sent
//             from inside the call that received the Responder.
// Ownership   A Responder does not own the ReplySink to which it delivers the reply. The ReplySink
//             must live until Server::Stop() has returned.
#pragma once

#include <atomic>
#include <cstdint>
#include <utility>
#include <vector>

#include "absl/functional/any_invocable.h"

#include "base/common/error.h"

namespace mainstay::member {

struct Reply;  // Defined in reply.h.

// Receives replies, possibly from several threads at once. Neither method may block.
class ReplySink {
 public:
  virtual ~ReplySink() = default;
  // Accepts the reply to the request that `slot` identifies.
  virtual void Deliver(uint64_t slot, Reply&& reply) = 0;
  // Wakes the thread that consumes the replies. A sender calls Flush() once after one or more calls
  // to Deliver().
  virtual void Flush() = 0;
};

class Responder {
 public:
  // Creates an empty Responder, which discards its reply.
  Responder() = default;
  // Creates a Responder that delivers its reply by calling sink->Deliver(slot, reply). `slot` is
  // any number by which the receiver can identify the request. If `abandoned` is not null, it
  // supplies the result of abandoned(), and must live until the reply has been delivered.
  Responder(ReplySink* sink, uint64_t slot, const std::atomic<bool>* abandoned = nullptr)
      : sink_(sink), slot_(slot), abandoned_(abandoned) {}
  // Returns a Responder that passes its reply to the callback `then`. The callback runs on the
  // thread that sends the reply, and must not block.
  static Responder Calling(absl::AnyInvocable<void(Reply&&)> then);

  Responder(Responder&& other) noexcept
      : sink_(std::exchange(other.sink_, nullptr)),
        slot_(other.slot_),
        abandoned_(other.abandoned_) {}
  // The swap moves an unanswered request into `other`, whose destructor then fails the check (I1).
  Responder& operator=(Responder other) noexcept {
    std::swap(sink_, other.sink_);
    slot_ = other.slot_;
    abandoned_ = other.abandoned_;
    return *this;
  }
  ~Responder() {
    if (sink_ != nullptr) [[unlikely]] {
      FailMissingReply();
    }
  }

  // Delivers `reply` and wakes the receiving thread. The Responder is empty afterwards. Sending
  // through an empty Responder does nothing.
  void Send(Reply&& reply);
  // Sends a reply that has a status and no body.
  void Send(Error outcome);

  // Returns true if the client no longer waits for the reply. Its request must then not be repeated
  // or released from a queue, because it could overwrite what that client has written since.
  bool abandoned() const { return sink_ != nullptr && abandoned_ != nullptr && abandoned_->load(); }
  // Returns this Responder for one step of `request`, so that both are abandoned together.
  // REQUIRES: the step gets its reply before `request` does.
  Responder PartOf(const Responder& request) && {
    abandoned_ = request.abandoned_;
    return std::move(*this);
  }

 private:
  friend class ReplyBatch;
  [[noreturn]] static void FailMissingReply();

  ReplySink* sink_ = nullptr;
  uint64_t slot_ = 0;
  const std::atomic<bool>* abandoned_ = nullptr;
};

// Delivers many replies and then wakes each ReplySink only once, instead of once per reply. A
// ReplyBatch is not thread-safe, so every task that sends replies owns a separate one.
class ReplyBatch {
 public:
  // Delivers a reply through `responder`, which is empty afterwards. The receiving thread is not
  // woken until Flush().
  void Add(Responder& responder, Reply&& reply);
  void Add(Responder& responder, Error outcome);
  // Wakes the receiving threads of all replies that were added since the last Flush().
  void Flush();

 private:
  // The receivers that Flush() must wake. There are few, so a linear search for duplicates is fast
  // enough.
  std::vector<ReplySink*> sinks_;
};

}  // namespace mainstay::member
