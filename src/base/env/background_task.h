// Runs a Task that may block for a long time, such as a backup, on its own thread.
#pragma once

#include <memory>
#include <string>

#include "base/env/clock.h"
#include "base/env/executor.h"

namespace mainstay {

// Starts a thread that runs `task`, like Executor::Start(). The thread never runs another task
// inline (see inline_runner.h), so RunOnce() may wake another task and then wait for its result.
// `task` and `clock` must outlive the returned handle.
std::unique_ptr<TaskHandle> StartBackgroundTask(std::string name, Task& task, const Clock& clock);

}  // namespace mainstay
