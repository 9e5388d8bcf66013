// WorkControl lets the caller of long-running work cancel the work or slow it down.
//
// A function that may run for a long time takes a `const WorkControl&` and calls Check() between
// its steps. If Check() returns an error, the function cleans up and returns that error:
//
//   for (const Segment& segment : segments) {
//     MS_RETURN_IF_ERROR(Copy(segment));
//     MS_RETURN_IF_ERROR(control.Check(segment.bytes()));
//   }
//
// Threads     Check() runs on the thread that does the work. Any thread may set the flag.
// Ownership   Copies share the flag. The flag, and all that a hook refers to, must outlive the work.
#pragma once

#include <atomic>
#include <cstddef>
#include <functional>
#include <utility>

#include "base/common/status.h"

namespace mainstay {

class WorkControl {
 public:
  // Receives the argument of Check(). A hook may sleep to pace the work, and returns an error to end
  // the work.
  using Hook = std::function<Status(size_t bytes_done)>;

  // Lets the work run to its end at full speed.
  WorkControl() = default;
  // Cancels the work once `canceled` is true. This form is cheap enough for a check after every
  // key, and only this form can interrupt a RocksDB compaction.
  explicit WorkControl(std::atomic<bool>& canceled) : canceled_(&canceled) {}
  // Calls `hook` at every check.
  explicit WorkControl(Hook hook) : hook_(std::move(hook)) {}
  // Cancels the work once `condition` returns false.
  static WorkControl While(std::function<bool()> condition) {
    return WorkControl([condition = std::move(condition)](size_t) {
      return condition() ? absl::OkStatus() : CanceledError();
    });
  }

  // Returns OK if the work may continue. Otherwise returns Cancelled or the error of the hook.
  // `bytes_done` is the amount of I/O since the last check, or 0 if the work does not count it.
  Status Check(size_t bytes_done = 0) const {
    if (canceled_ != nullptr && canceled_->load()) {
      return CanceledError();
    }
    return hook_ ? hook_(bytes_done) : absl::OkStatus();
  }

  // Returns the flag, for a library that polls a flag itself. Null if there is no flag.
  std::atomic<bool>* canceled_flag() const { return canceled_; }

 private:
  static Status CanceledError() { return absl::CancelledError("the work was canceled"); }

  std::atomic<bool>* canceled_ = nullptr;
  Hook hook_;
};

}  // namespace mainstay
