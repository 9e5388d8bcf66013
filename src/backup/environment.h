// backup::Environment holds everything that backups and restores use from the operating system. The
// server and the tools use SystemEnvironment(), and the simulator supplies its own.
//
// Threads     All members are thread-safe.
#pragma once

#include <chrono>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "base/env/clock.h"
#include "base/env/executor.h"
#include "base/env/file_system.h"
#include "base/env/random.h"
#include "objstore/target.h"
#include "store/backend/backend.h"

namespace mainstay::backup {

// Blocks the calling thread for the given time.
using SleepFunction = std::function<void(std::chrono::nanoseconds)>;

struct Environment {
  Clock& clock;
  Random& random;
  FileSystem& files;  // Holds the snapshot file and the scratch store of a restore.
  SleepFunction sleep;
  // Starts a task whose RunOnce() may block. See StartBackgroundTask().
  std::function<std::unique_ptr<TaskHandle>(std::string name, Task& task)> start_task;
  // Creates a client of the backup target. See OpenTarget().
  std::function<StatusOr<std::unique_ptr<objstore::Target>>(
      const std::string& url, const std::string& credentials_file, WorkControl control)>
      open_target;
  // Creates the scratch store of a restore in the new directory `dir`.
  std::function<StatusOr<std::unique_ptr<backend::Backend>>(const std::string& dir)> open_store;
};

// Returns the environment of a real process. `clock` must outlive the result. Backups do not fill
// the disks of the `spared_dirs`.
Environment SystemEnvironment(Clock& clock = SystemClock(),
                              const std::vector<std::string>& spared_dirs = {});

}  // namespace mainstay::backup
