// ShadowWatchdog has the kernel kill a shadow that is frozen or hung. etcd sends a snapshot without a
// timeout. As long as a shadow holds that connection without reading, etcd's leader can neither
// reuse the pages of its database nor defragment it. A dead shadow costs etcd nothing.
//
// Threads     It runs on its own thread.
// Limits      The kernel does not kill process 1 of a container. That needs a liveness probe.
#pragma once

#include <csignal>
#include <ctime>

#include "base/common/check.h"
#include "base/env/executor.h"
#include "member/server/server.h"

namespace mainstay::cmd::main {

class ShadowWatchdog : public Task {
 public:
  explicit ShadowWatchdog(const member::Server& server) : server_(server) {
    sigevent event{};
    event.sigev_notify = SIGEV_SIGNAL;
    event.sigev_signo = SIGKILL;  // No other signal ends a stopped process.
    MS_CHECK(timer_create(CLOCK_MONOTONIC, &event, &timer_) == 0);
  }
  ~ShadowWatchdog() override { timer_delete(timer_); }

  bool RunOnce() override {
    if (!server_.GetHealth().hung) {
      MS_CHECK(timer_settime(timer_, 0, &kPatience, nullptr) == 0);
    }
    next_ = SystemClock().Now() + kPeriod;
    return false;
  }
  bool HasMore() const override { return false; }
  MonoTime NextWake() const override { return next_; }

 private:
  static constexpr itimerspec kPatience{.it_interval = {},
                                        .it_value = {.tv_sec = 120, .tv_nsec = 0}};
  static constexpr std::chrono::seconds kPeriod{5};

  const member::Server& server_;
  timer_t timer_{};
  MonoTime next_{0};
};

}  // namespace mainstay::cmd::main
