#include "base/env/inline_runner.h"

#include <algorithm>
#include <utility>
#include <vector>

namespace mainstay {
namespace {

// The state of the current thread's InlineRunner.
struct Offers {
  bool open = false;  // True while this thread has an InlineRunner.
  std::vector<std::shared_ptr<InlineTask>> tasks;
};
thread_local Offers offers;

}  // namespace

InlineRunner::InlineRunner() : outermost_(!std::exchange(offers.open, true)) {}

InlineRunner::~InlineRunner() {
  if (!outermost_) {
    return;
  }
  // A running task may queue more tasks, which could keep this thread from its own work forever. So
  // run at most kRunsMax tasks here, and wake the own thread of each remaining task.
  for (int runs = 0; !offers.tasks.empty(); ++runs) {
    const std::shared_ptr<InlineTask> next = std::move(offers.tasks.front());
    offers.tasks.erase(offers.tasks.begin());  // This is cheap, because the queue is short.
    if (runs < kRunsMax) {
      next->RunInline();
    } else {
      next->RunOnOwnThread();
    }
  }
  offers.open = false;
}

bool InlineRunner::Offer(std::shared_ptr<InlineTask> task) {
  if (offers.open && std::ranges::find(offers.tasks, task) == offers.tasks.end()) {
    offers.tasks.push_back(std::move(task));
  }
  return offers.open;
}

}  // namespace mainstay
