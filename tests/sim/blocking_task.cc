#include "tests/sim/blocking_task.h"

#include <ucontext.h>

#include <utility>

#include "base/common/check.h"

// GCC names the active sanitizer with a macro, and Clang with a feature.
#ifdef __has_feature
#define MS_HAS_FEATURE(name) __has_feature(name)
#else
#define MS_HAS_FEATURE(name) 0
#endif
#if defined(__SANITIZE_ADDRESS__) || MS_HAS_FEATURE(address_sanitizer)
#define MS_ADDRESS_SANITIZER
#include <sanitizer/common_interface_defs.h>
#elif defined(__SANITIZE_THREAD__) || MS_HAS_FEATURE(thread_sanitizer)
#define MS_THREAD_SANITIZER
#include <sanitizer/tsan_interface.h>
#endif

namespace mainstay::sim {
namespace {

constexpr size_t kTaskStackBytes = 1 << 20;

// The saved registers and the location of one stack.
struct StackContext {
  ucontext_t registers{};
  const void* bottom = nullptr;
  size_t bytes = 0;
  void* sanitizer_state = nullptr;
};

// Tells AddressSanitizer that execution has moved from the stack `from` to the stack `to`.
void FinishSwitch([[maybe_unused]] StackContext& from, [[maybe_unused]] StackContext& to) {
#ifdef MS_ADDRESS_SANITIZER
  __sanitizer_finish_switch_fiber(to.sanitizer_state, &from.bottom, &from.bytes);
#endif
}

// Saves the current position in `from` and continues at `to`. Returns when `to` switches back.
// `last` says that `from` will never be resumed. The function avoids swapcontext(), because
// AddressSanitizer prints a warning for that call.
[[gnu::noinline]] void SwitchStack(StackContext& from,
                                   StackContext& to,
                                   [[maybe_unused]] bool last) {
  volatile bool resumed = false;
  MS_CHECK(getcontext(&from.registers) == 0);
  if (resumed) {
    return FinishSwitch(to, from);
  }
  resumed = true;
#if defined(MS_ADDRESS_SANITIZER)
  __sanitizer_start_switch_fiber(last ? nullptr : &from.sanitizer_state, to.bottom, to.bytes);
#elif defined(MS_THREAD_SANITIZER)
  from.sanitizer_state = __tsan_get_current_fiber();
  __tsan_switch_to_fiber(to.sanitizer_state, 0);
#endif
  setcontext(&to.registers);
}

// Presents a blocking task to the Process as an ordinary task. Each RunOnce() continues the
// blocking task until it sleeps or becomes idle.
class BlockingTask : public Task, public TaskHandle {
 public:
  // The task whose stack is running, or null in the event loop.
  static inline BlockingTask* current = nullptr;

  BlockingTask(Process& process, const Clock& clock, std::string name, Task& task)
      : clock_(clock), task_(task), handle_(process.Start(std::move(name), *this)) {}
  ~BlockingTask() override {
    stopping_ = true;
    if (stack_ != nullptr) {
      Resume();
#ifdef MS_THREAD_SANITIZER
      __tsan_destroy_fiber(own_.sanitizer_state);
#endif
    }
  }

  void Wake() override {
    woken_ = true;
    handle_->Wake();
  }
  bool RunOnce() override {
    if (stack_ == nullptr) {
      CreateStack();
    }
    if (clock_.Now() >= NextWake()) {
      Resume();
    }
    return false;
  }
  MonoTime NextWake() const override { return idle_ && woken_ ? MonoTime(0) : resume_at_; }

  void Sleep(Span span) { SuspendUntil(clock_.Now() + span); }

 private:
  void CreateStack() {
    stack_ = std::make_unique_for_overwrite<char[]>(kTaskStackBytes);
    own_.bottom = stack_.get();
    own_.bytes = kTaskStackBytes;
    MS_CHECK(getcontext(&own_.registers) == 0);
    own_.registers.uc_stack.ss_sp = stack_.get();
    own_.registers.uc_stack.ss_size = kTaskStackBytes;
    makecontext(&own_.registers, [] { current->Main(); }, 0);
#ifdef MS_THREAD_SANITIZER
    own_.sanitizer_state = __tsan_create_fiber(0);
#endif
  }

  // Runs on the task's own stack, and does what the thread of a real Executor does.
  void Main() {
    FinishSwitch(caller_, own_);
    while (!stopping_) {
      woken_ = false;
      const bool again = task_.RunOnce() && task_.HasMore();
      idle_ = true;
      SuspendUntil(again ? MonoTime(0) : task_.NextWake());
      idle_ = false;
    }
    SwitchStack(own_, caller_, /*last=*/true);
  }

  void Resume() {
    BlockingTask* const outer = std::exchange(current, this);
    SwitchStack(caller_, own_, /*last=*/false);
    current = outer;
  }

  void SuspendUntil(MonoTime time) {
    if (!stopping_) {
      resume_at_ = time;
      SwitchStack(own_, caller_, /*last=*/false);
    }
  }

  const Clock& clock_;
  Task& task_;
  std::unique_ptr<char[]> stack_;  // Null until the task first runs.
  StackContext own_, caller_;
  MonoTime resume_at_{0};
  bool idle_ = false;   // True between two calls of the task's RunOnce().
  bool woken_ = false;  // True if Wake() has been called since the last RunOnce() began.
  bool stopping_ = false;
  const std::unique_ptr<TaskHandle> handle_;
};

}  // namespace

std::unique_ptr<TaskHandle> StartBlockingTask(Process& process,
                                              const Clock& clock,
                                              std::string name,
                                              Task& task) {
  return std::make_unique<BlockingTask>(process, clock, std::move(name), task);
}

bool InBlockingTask() {
  return BlockingTask::current != nullptr;
}

void SleepInTask(Span span) {
  if (InBlockingTask()) {
    BlockingTask::current->Sleep(span);
  }
}

}  // namespace mainstay::sim
