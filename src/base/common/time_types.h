// The two kinds of time. A Clock (base/env/clock.h) reads them.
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

}  // namespace mainstay
