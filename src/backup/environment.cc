#include "backup/environment.h"

#include <chrono>
#include <string>
#include <thread>
#include <utility>

#include "base/env/background_task.h"

namespace mainstay::backup {

Environment SystemEnvironment(Clock& clock) {
  return {.clock = clock,
          .random = SystemRandom(),
          .files = PosixFileSystem(),
          .sleep = [](std::chrono::nanoseconds span) { std::this_thread::sleep_for(span); },
          .start_task =
              [&clock](std::string name, int nice, Task& task) {
                return StartBackgroundTask(std::move(name), nice, task, clock);
              },
          .open_target = objstore::OpenTarget,
          .open_store = [](const std::string& dir) { return backend::OpenRocks(dir, {}); }};
}

}  // namespace mainstay::backup
