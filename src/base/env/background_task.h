// Runs a Task that may block for a long time, such as a backup, on a low-priority thread.
#pragma once

#include <memory>
#include <string>

#include "base/env/clock.h"
#include "base/env/executor.h"

namespace mainstay {

// Starts a thread that runs `task`, like Executor::Start(). `nice` lowers the thread's priority (0
// to 19, as in nice(1)). The thread never runs another task inline (see inline_runner.h), so
// RunOnce() may wake another task and then wait for its result. `task` and `clock` must outlive the
// returned handle.
std::unique_ptr<TaskHandle> StartBackgroundTask(std::string name,
                                                int nice,
                                                Task& task,
                                                const Clock& clock);

}  // namespace mainstay
