#include "cmd/cli/progress_bar.h"

#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <chrono>
#include <stop_token>
#include <string>
#include <utility>

#include "cmd/cli/command.h"

namespace mainstay::cmd {

ProgressBar::ProgressBar(int64_t total, std::function<int64_t()> done) {
  if (::isatty(STDERR_FILENO) == 0) {
    return;
  }
  painter_ = std::jthread([total, done = std::move(done)](const std::stop_token& stop) {
    constexpr int64_t kColumns = 40;
    for (bool last = false; !last;) {
      std::this_thread::sleep_for(std::chrono::milliseconds(200));
      last = stop.stop_requested();
      const int64_t count = std::min(done(), total);
      const std::string filled(static_cast<size_t>(count * kColumns / total), '=');
      Err(fmt::format("\r{} / {} [{:<{}}] {}%{}", count, total, filled, kColumns,
                      count * 100 / total, last ? "\n" : ""));
    }
  });
}

}  // namespace mainstay::cmd
