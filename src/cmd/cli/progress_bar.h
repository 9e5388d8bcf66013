// ProgressBar draws one line on standard error for as long as it exists, if that is a terminal.
//
// Threads  It calls `done` on a thread of its own, five times a second.
#pragma once

#include <cstdint>
#include <functional>
#include <thread>

namespace mainstay::cli {

class ProgressBar {
 public:
  // REQUIRES: total > 0.
  ProgressBar(int64_t total, std::function<int64_t()> done);

 private:
  std::jthread painter_;
};

}  // namespace mainstay::cli
