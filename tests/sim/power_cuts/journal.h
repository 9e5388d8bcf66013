// Journal keeps the most recent log lines and disk operations of the power-cut test. RocksDB's
// threads keep a run from repeating exactly, so a failure prints what led up to it.
//
// Threads     All methods are thread-safe.
#pragma once

#include <cstdio>
#include <ctime>
#include <deque>
#include <string>
#include <string_view>
#include <utility>

#include "fmt/format.h"

#include "base/common/log.h"
#include "base/common/mutex.h"

namespace mainstay::sim {

class Journal : public LogSink {
 public:
  // Clears the journal for a new trial. `command` is the command line that repeats that trial.
  void Begin(std::string command) {
    MutexLock lock(mu_);
    command_ = std::move(command);
    lines_.clear();
  }
  void Add(std::string line) {
    MutexLock lock(mu_);
    lines_.push_back(std::move(line));
    if (lines_.size() > kLinesMax) {
      lines_.pop_front();
    }
  }
  // Returns the first log line since the last call that is an error or contains the word "damaged".
  // Returns an empty string if there was no such line.
  std::string TakeComplaint() {
    MutexLock lock(mu_);
    return std::exchange(complaint_, "");
  }
  // Prints the journal, the failure `what`, and the command that repeats the trial.
  void PrintFailure(std::string_view what) {
    MutexLock lock(mu_);
    for (const std::string& line : lines_) {
      fmt::print(stderr, "{}\n", line);
    }
    fmt::print(stderr,
               "FOUND {}\nafter {:.1f} s of a core; repeat, several times if need be, with\n  {}\n",
               what, static_cast<double>(std::clock()) / CLOCKS_PER_SEC, command_);
  }

  void Write(LogLevel level, std::string_view line) override {
    if (level >= LogLevel::kFatal) {
      return PrintFailure(line);
    }
    Add(std::string(line));
    MutexLock lock(mu_);
    if (complaint_.empty() && (level >= LogLevel::kError || line.find("damaged") != line.npos)) {
      complaint_ = line;
    }
  }
  void Flush() override { std::fflush(stderr); }

 private:
  static constexpr size_t kLinesMax = 400;

  Mutex mu_;
  std::string command_ ABSL_GUARDED_BY(mu_);
  std::string complaint_ ABSL_GUARDED_BY(mu_);
  std::deque<std::string> lines_ ABSL_GUARDED_BY(mu_);
};

}  // namespace mainstay::sim
