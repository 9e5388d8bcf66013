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
// Threads     Check() runs on the thread that does the work. If the WorkControl was created with a
//             cancellation flag, any thread may set that flag.
// Ownership   A WorkControl does not own the cancellation flag or the objects that its callback
//             (Hook) refers to. They must outlive the work.
#pragma once

#include <atomic>
#include <cstddef>
#include <functional>
#include <utility>

#include "base/common/status.h"

namespace mainstay {

class WorkControl {
 public:
  // A callback that Check() calls with its `bytes_done` argument. The callback may sleep to slow
  // the work down, or return an error to cancel the work.
  using Hook = std::function<Status(size_t bytes_done)>;

  // Creates a WorkControl that never cancels or slows down the work.
  WorkControl() = default;
  // Creates a WorkControl that cancels the work once `canceled` is true. Check() then only reads
  // this flag, and is cheap enough for a tight loop. Use this constructor to cancel a RocksDB
  // compaction, because RocksDB can poll a flag but cannot call Check().
  explicit WorkControl(std::atomic<bool>& canceled) : canceled_(&canceled) {}
  // Creates a WorkControl whose Check() calls `hook` and returns the hook's result.
  explicit WorkControl(Hook hook) : hook_(std::move(hook)) {}
  // Returns a WorkControl that cancels the work once `condition` returns false.
  static WorkControl While(std::function<bool()> condition) {
    return WorkControl([condition = std::move(condition)](size_t) {
      return condition() ? absl::OkStatus() : CanceledError();
    });
  }

  // Returns OK if the work may continue. Returns Cancelled if the cancellation flag is set. If the
  // constructor was given a callback, calls it and returns its result. `bytes_done` is the amount
  // of I/O since the last check, or 0 if the work does not count it.
  Status Check(size_t bytes_done = 0) const {
    if (canceled_ != nullptr && canceled_->load()) {
      return CanceledError();
    }
    return hook_ ? hook_(bytes_done) : absl::OkStatus();
  }

  // Returns the cancellation flag that was passed to the constructor, or null if there is none.
  // This is for libraries such as RocksDB that poll a flag instead of calling Check().
  std::atomic<bool>* canceled_flag() const { return canceled_; }

 private:
  static Status CanceledError() { return absl::CancelledError("the work was canceled"); }

  std::atomic<bool>* canceled_ = nullptr;
  Hook hook_;
};

}  // namespace mainstay
