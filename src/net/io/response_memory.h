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
  // Where the response's data comes from. A response from memory is usually small, so it may
  // overtake responses that are waiting to read from disk.
  enum class Source : uint8_t { kMemory, kDisk };

  virtual ~ResponseMemory() = default;
  // Returns false while the connection has too many response bytes unsent or being read from the
  // store.
  virtual bool HasCapacity(Source) const { return true; }
  // Runs `resume` when the connection has capacity again. If the stream ends first, `resume` never
  // runs. A stream may have only one such callback at a time.
  virtual void WhenCapacityAvailable(absl::AnyInvocable<void()> resume) { resume(); }
  // Announces a read of about the given number of bytes. They count against the connection's
  // capacity until the stream next sends data or waits.
  virtual void Expect(size_t) {}
  // Charges the given number of bytes for a response that is being built in memory, until the
  // stream next sends data. Returns false if they do not fit in the budget.
  [[nodiscard]] virtual bool Reserve(size_t) { return true; }
  // Excludes this stream's output from the budget. Use it for data that streams share and that has
  // its own limit, such as watch events.
  virtual void Exempt() {}
};

}  // namespace mainstay::net
