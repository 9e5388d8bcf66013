// Lets a test read the server log as an operator would.
#pragma once

#include <algorithm>
#include <cstdio>
#include <string>
#include <string_view>
#include <vector>

#include "base/common/log.h"

namespace mainstay::testing {

// Receives all log lines while it exists. It is not thread-safe.
class LogRecorder : public LogSink {
 public:
  LogRecorder() { SetLogSink(this); }
  ~LogRecorder() override { SetLogSink(nullptr); }

  // Returns the number of lines that contain `text`.
  ptrdiff_t Count(std::string_view text) const {
    return std::ranges::count_if(
        lines_, [text](const std::string& line) { return line.find(text) != std::string::npos; });
  }

  void Write(LogLevel level, std::string_view line) override {
    lines_.emplace_back(line);
    // The process is about to abort, so no test will read this line.
    if (level >= LogLevel::kFatal) {
      std::fprintf(stderr, "%s\n", lines_.back().c_str());
    }
  }
  void Flush() override {}

 private:
  std::vector<std::string> lines_;
};

}  // namespace mainstay::testing
