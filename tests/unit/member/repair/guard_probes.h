// Probes for the effects of a guard that no return value shows: wake-ups and log lines.
#pragma once

#include <algorithm>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "base/common/log.h"
#include "member/state/shared_state.h"

namespace mainstay::member::probes {

// Takes the place of the task that `waker` wakes.
class Wakeups : public TaskHandle {
 public:
  explicit Wakeups(Waker& waker) : waker_(waker) { waker_.Open(*this); }
  ~Wakeups() override { waker_.Close(); }
  // Returns true if the task has been woken since the last call.
  bool Take() { return std::exchange(woken_, false); }

 private:
  void Wake() override { woken_ = true; }

  Waker& waker_;
  bool woken_ = false;
};

// Collects the lines that are logged while it exists.
class Log : public LogSink {
 public:
  Log() { SetLogSink(this); }
  ~Log() override { SetLogSink(nullptr); }
  // Returns how many lines contain `text`.
  ptrdiff_t Count(std::string_view text) const {
    return std::ranges::count_if(
        lines_, [text](const std::string& line) { return line.find(text) != std::string::npos; });
  }

 private:
  void Write(LogLevel, std::string_view line) override { lines_.emplace_back(line); }
  void Flush() override {}

  std::vector<std::string> lines_;
};

}  // namespace mainstay::member::probes
