// ResponseMemory: how the producer of an answer keeps within its connection's memory budget.
//
// Role     Each Stream is one. What is sent counts by itself, and a stream that exceeds the budget
//          is reset; a producer that asks first waits instead. This base class has no limit.
// Threads  The connection's loop.
#pragma once

#include <cstddef>
#include <cstdint>

#include "absl/functional/any_invocable.h"

namespace mainstay::net {

class ResponseMemory {
 public:
  // An answer from memory is usually small, so it may overtake those that wait to be read.
  enum class Source : uint8_t { kMemory, kDisk };

  virtual ~ResponseMemory() = default;
  // False while the connection has enough answers unsent or being read.
  virtual bool HasRoom(Source) const { return true; }
  // Runs `resume` when there is room, or never if the stream ends first. One waiter per stream.
  virtual void WhenRoom(absl::AnyInvocable<void()> resume) { resume(); }
  // A read of about so many bytes begins. It takes up room until the stream next sends or waits.
  virtual void Expect(size_t) {}
  // Counts an answer that is built in memory, until the stream next sends. False if it does not fit.
  [[nodiscard]] virtual bool Reserve(size_t) { return true; }
  // What the stream sends is not counted: it is shared among streams and has a limit of its own.
  virtual void Exempt() {}
};

}  // namespace mainstay::net
