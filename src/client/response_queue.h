// ResponseQueue passes the responses of a gRPC stream from a background reader thread to the
// application. It also lets the application interrupt that thread wherever the thread blocks. Watch
// and LeaseKeeper use it.
//
// Threads     Any thread may call Next(), done() and Stop(). Only the reader thread calls the other
//             methods.
// Limits      The queue holds `count_max` responses.
#pragma once

#include <grpcpp/client_context.h>

#include <chrono>
#include <deque>
#include <optional>
#include <utility>

#include "base/common/mutex.h"

namespace mainstay::client {

// Selects what Push() does when the queue is full.
enum class WhenFull { kWait, kDropOldest };

template <class Response>
class ResponseQueue {
 public:
  ResponseQueue(size_t count_max, WhenFull when_full)
      : count_max_(count_max), when_full_(when_full) {}

  // Waits for the next response and returns it. Returns nullopt if the queue is stopped and empty,
  // or if `timeout` expires. A zero `timeout` waits forever.
  std::optional<Response> Next(std::chrono::nanoseconds timeout) {
    MutexLock lock(mu_);
    const auto ready = [this]() ABSL_NO_THREAD_SAFETY_ANALYSIS {
      return !responses_.empty() || stopped_;
    };
    if (timeout.count() == 0) {
      changed_.wait(mu_, ready);
    } else {
      changed_.wait_for(mu_, timeout, ready);
    }
    if (responses_.empty()) {
      return std::nullopt;
    }
    Response response = std::move(responses_.front().first);
    DropOldest();
    changed_.notify_all();
    return response;
  }
  // Returns true if the queue is stopped and Next() has returned all responses.
  bool done() {
    MutexLock lock(mu_);
    return stopped_ && responses_.empty();
  }
  // Stops the queue: cancels the gRPC call registered with SetCall(), and wakes up all waiting
  // threads. The application calls Stop() to cancel the stream. The background thread that fills
  // the queue calls Stop() when it exits.
  void Stop() {
    MutexLock lock(mu_);
    stopped_ = true;
    if (call_ != nullptr) {
      call_->TryCancel();
    }
    changed_.notify_all();
  }

  bool stopped() {
    MutexLock lock(mu_);
    return stopped_;
  }
  // Appends a response. If the queue is full, first waits or drops the oldest responses, as
  // selected by WhenFull. `counts_as` is the number of queue slots that the response takes, so that
  // large responses can count more than small ones.
  void Push(Response response, size_t counts_as = 1) {
    MutexLock lock(mu_);
    while (count_ >= count_max_ && !stopped_) {
      when_full_ == WhenFull::kWait ? changed_.wait(mu_) : DropOldest();
    }
    responses_.emplace_back(std::move(response), counts_as);
    count_ += counts_as;
    changed_.notify_all();
  }
  // Registers the gRPC call that Stop() must cancel, or clears it if `call` is null. Returns false
  // if the queue is already stopped.
  bool SetCall(grpc::ClientContext* call) {
    MutexLock lock(mu_);
    call_ = stopped_ ? nullptr : call;
    return !stopped_;
  }
  // Sleeps for `pause`. Returns false immediately if the queue is stopped before or during the
  // sleep.
  bool Pause(std::chrono::nanoseconds pause) {
    MutexLock lock(mu_);
    return !changed_.wait_for(mu_, pause,
                              [this]() ABSL_NO_THREAD_SAFETY_ANALYSIS { return stopped_; });
  }

 private:
  void DropOldest() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mu_) {
    count_ -= responses_.front().second;
    responses_.pop_front();
  }

  const size_t count_max_;
  const WhenFull when_full_;
  Mutex mu_;
  CondVar changed_;
  std::deque<std::pair<Response, size_t>> responses_ ABSL_GUARDED_BY(mu_);
  size_t count_ ABSL_GUARDED_BY(mu_) = 0;
  bool stopped_ ABSL_GUARDED_BY(mu_) = false;
  grpc::ClientContext* call_ ABSL_GUARDED_BY(mu_) = nullptr;
};

}  // namespace mainstay::client
