// Clock is the interface for reading the time. The server uses the system clocks, while tests and
// the simulator supply clocks that they control.
#pragma once

#include <chrono>

namespace mainstay {

// Time since an arbitrary starting point. It is not affected by changes to the system time.
using MonoTime = std::chrono::nanoseconds;
// A time that is never reached. It stands for "no deadline".
inline constexpr MonoTime kNever = MonoTime::max();
// Time since the Unix epoch. Use it for logs, certificates and IDs. Never use it for deadlines,
// because it jumps when the system time is set.
using WallTime = std::chrono::nanoseconds;

// A source of monotonic time and wall-clock time. Implementations must be thread-safe.
class Clock {
 public:
  virtual ~Clock() = default;
  // Returns the monotonic time in nanoseconds, which never decreases. The real implementation reads
  // CLOCK_MONOTONIC.
  virtual MonoTime Now() const = 0;
  // Returns the nanoseconds since the Unix epoch. The result can jump in either direction when the
  // system time is set. The real implementation reads CLOCK_REALTIME.
  virtual WallTime WallNow() const = 0;
};

// Returns the process-wide Clock that reads the system clocks.
Clock& SystemClock();

}  // namespace mainstay
