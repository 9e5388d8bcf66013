// ProgressBar shows the progress of a long-running command on stderr, from its construction until
// its destruction. It draws nothing if stderr is not a terminal.
//
// Threads     A background thread redraws the bar five times per second.
#pragma once

#include <cstdint>
#include <functional>
#include <thread>

namespace mainstay::cmd {

class ProgressBar {
 public:
  // `total` is the amount of work and must be positive. `done` returns the amount completed so far,
  // and is called on the background thread.
  ProgressBar(int64_t total, std::function<int64_t()> done);

 private:
  std::jthread painter_;
};

}  // namespace mainstay::cmd
