#include "env/inline_runner.h"

#include <algorithm>
#include <utility>
#include <vector>

namespace mainstay {
namespace {

struct Offers {
  bool open = false;  // This thread has an InlineRunner.
  InlineRunner::Standby* standby = nullptr;
  bool standby_active = false;
  std::vector<std::shared_ptr<InlineTask>> cpu_only;
  std::vector<std::shared_ptr<InlineTask>> may_block;
};
thread_local Offers offers;

std::shared_ptr<InlineTask> PopFront(std::vector<std::shared_ptr<InlineTask>>* from) {
  std::shared_ptr<InlineTask> first = std::move(from->front());
  from->erase(from->begin());  // a handful at most
  return first;
}

}  // namespace

InlineRunner::InlineRunner() : outermost_(!std::exchange(offers.open, true)) {}

InlineRunner::~InlineRunner() {
  if (!outermost_) {
    return;
  }
  // A task may wake further tasks, which join the queues.
  for (int runs = 0; !offers.cpu_only.empty() || !offers.may_block.empty(); ++runs) {
    const std::shared_ptr<InlineTask> next =
        PopFront(offers.cpu_only.empty() ? &offers.may_block : &offers.cpu_only);
    if (runs < kRunsMax) {
      next->RunInline();
    } else {
      next->RunOnOwnThread();
    }
  }
  offers.open = false;
  if (std::exchange(offers.standby_active, false)) {
    offers.standby->GiveBack();
  }
}

bool InlineRunner::Offer(std::shared_ptr<InlineTask> task, Cost cost) {
  if (!offers.open || cost == Cost::kUnbounded) {
    return false;
  }
  if (cost == Cost::kMayBlock && !offers.standby_active) {
    offers.standby_active = offers.standby != nullptr && offers.standby->TakeOver();
    if (!offers.standby_active) {
      return false;
    }
  }
  auto& queue = cost == Cost::kCpuOnly ? offers.cpu_only : offers.may_block;
  if (std::find(queue.begin(), queue.end(), task) == queue.end()) {
    queue.push_back(std::move(task));
  }
  return true;
}

void InlineRunner::SetStandby(Standby* standby) {
  offers.standby = standby;
}

}  // namespace mainstay
