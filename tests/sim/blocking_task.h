// Runs tasks whose RunOnce() blocks, such as those of the backup scheduler, without a real thread.
// Each such task has its own stack. When the task sleeps, the simulator switches back to the event
// loop, and it resumes the task in a later event. Only one stack runs at a time, so the run stays
// deterministic.
#pragma once

#include <memory>
#include <string>

#include "tests/sim/machine.h"

namespace mainstay::sim {

// Starts `task` in `process`, whose machine has the given `clock`. Destroying the handle runs the
// rest of the current RunOnce() and skips its sleeps, because simulated time cannot advance during
// the destructor.
std::unique_ptr<TaskHandle> StartBlockingTask(Process& process,
                                              const Clock& clock,
                                              std::string name,
                                              Task& task);
// Returns true if the caller was started by StartBlockingTask().
bool InBlockingTask();
// Suspends the calling task for `span`. Returns at once if the task is being stopped, or if the
// caller was not started by StartBlockingTask().
void SleepInTask(Span span);

}  // namespace mainstay::sim
