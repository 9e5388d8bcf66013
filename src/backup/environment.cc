#include "backup/environment.h"

#include <chrono>
#include <string>
#include <thread>
#include <utility>

#include "base/env/background_task.h"

namespace mainstay::backup {

Environment SystemEnvironment(Clock& clock, const std::vector<std::string>& spared_dirs) {
  return {.clock = clock,
          .random = SystemRandom(),
          .files = PosixFileSystem(),
          .sleep = [](std::chrono::nanoseconds span) { std::this_thread::sleep_for(span); },
          .start_task =
              [&clock](std::string name, Task& task) {
                return StartBackgroundTask(std::move(name), task, clock);
              },
          .open_target =
              [spared_dirs](const std::string& url, const std::string& credentials_file,
                            WorkControl control) {
                return objstore::OpenTarget(url, credentials_file, std::move(control), spared_dirs);
              },
          .open_store = [](const std::string& dir) { return backend::OpenRocks(dir, {}); }};
}

}  // namespace mainstay::backup
