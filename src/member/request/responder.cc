#include "member/request/responder.h"

#include <algorithm>
#include <memory>

#include "base/common/check.h"
#include "member/request/reply.h"

namespace mainstay::member {
namespace {

using ReplyCallback = absl::AnyInvocable<void(Reply&&)>;

// A ReplySink that delivers each reply by calling a callback, for Responder::Calling(). The `slot`
// argument holds the address of the heap-allocated callback, which Deliver() calls and then frees.
class CallbackSink : public ReplySink {
 public:
  void Deliver(uint64_t slot, Reply&& reply) override {
    const std::unique_ptr<ReplyCallback> then(reinterpret_cast<ReplyCallback*>(slot));
    (*then)(std::move(reply));
  }
  void Flush() override {}
};

}  // namespace

Responder Responder::Calling(ReplyCallback then) {
  static CallbackSink sink;
  return {&sink, reinterpret_cast<uintptr_t>(new ReplyCallback(std::move(then)))};
}

void Responder::Send(Reply&& reply) {
  if (ReplySink* const sink = std::exchange(sink_, nullptr)) {
    sink->Deliver(slot_, std::move(reply));
    sink->Flush();
  }
}

void Responder::Send(Error outcome) {
  Send(Reply{.error = outcome});
}

void Responder::FailMissingReply() {
  CheckFailed(__FILE__, __LINE__, "every request gets a reply", {});
}

void ReplyBatch::Add(Responder& responder, Reply&& reply) {
  if (ReplySink* const sink = std::exchange(responder.sink_, nullptr)) {
    sink->Deliver(responder.slot_, std::move(reply));
    if (std::find(sinks_.begin(), sinks_.end(), sink) == sinks_.end()) {
      sinks_.push_back(sink);
    }
  }
}

void ReplyBatch::Add(Responder& responder, Error outcome) {
  Add(responder, Reply{.error = outcome});
}

void ReplyBatch::Flush() {
  for (ReplySink* sink : sinks_) {
    sink->Flush();
  }
  sinks_.clear();
}

}  // namespace mainstay::member
