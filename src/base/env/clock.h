// Clock is the interface for reading the time. The server uses the system clocks, while tests and
// the simulator supply clocks that they control.
#pragma once

#include <chrono>

#include "base/common/time_types.h"

namespace mainstay {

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
