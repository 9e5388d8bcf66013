// ResponseMemory lets the code that produces a large response stay within its connection's memory
// budget (see net/io/memory_budget.h).
//
// Role        Every Stream implements this interface. Sent data is charged automatically, and a
//             stream that exceeds the budget is reset. A producer avoids the reset by checking
//             HasCapacity() first and waiting if necessary. The default implementations impose no
//             limit.
// Threads     All methods run on the connection's event loop.
#pragma once

#include <cstddef>
#include <cstdint>

#include "absl/functional/any_invocable.h"

namespace mainstay::net {

class ResponseMemory {
 public:
  // Whether a response is built from data in memory or must be read from disk. HasCapacity() allows
  // more unsent output for responses from memory, because they are usually small.
  enum class Source : uint8_t { kMemory, kDisk };

  virtual ~ResponseMemory() = default;
  // Returns true if the caller may produce more response data now. Returns false while the
  // connection has too much unsent output. Bytes passed to Expect() count as unsent output.
  virtual bool HasCapacity(Source) const { return true; }
  // Runs `resume` when the connection can take more response data. If the stream ends first,
  // `resume` never runs. A stream may have only one such callback at a time.
  virtual void WhenCapacityAvailable(absl::AnyInvocable<void()> resume) { resume(); }
  // Runs `produce` when all connections together can afford another part of a streamed response,
  // which is usually at once. If the stream ends first, `produce` never runs.
  virtual void WhenPermitted(absl::AnyInvocable<void()> produce) { produce(); }
  // Returns true while all but small responses should be streamed, so that they can wait.
  virtual bool scarce() const { return false; }
  // Tells the connection that the caller is about to read roughly this many response bytes from the
  // store. HasCapacity() counts these bytes in advance, so that one client cannot start too many
  // large reads at once. The bytes count until the stream sends data or calls
  // WhenCapacityAvailable().
  virtual void Expect(size_t) {}
  // Reserves this many bytes of the connection's memory budget for a response that the caller is
  // about to build. Returns false if they do not fit. The reservation ends when the stream next
  // sends data.
  [[nodiscard]] virtual bool Reserve(size_t) { return true; }
  // Stops counting this stream's output toward the memory budget. Use this method for data that has
  // its own memory limit, such as watch events.
  virtual void Exempt() {}
  // Records that the request has taken effect. If the stream must be reset to free memory, the
  // client then sees a cancellation, because "resource exhausted" would suggest a refusal.
  virtual void MarkExecuted() {}
};

}  // namespace mainstay::net
