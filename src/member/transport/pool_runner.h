// PoolRunner runs a blocking disk job on a WorkPool, and then runs a completion callback on the
// event loop. It runs one job at a time.
//
// Threads     Use a PoolRunner only on the loop's thread. If the PoolRunner is destroyed while a
//             job runs, the job finishes but its callback is skipped. A job must therefore own all
//             the data that it accesses.
// Limits      If the pool's queue is full, the job is submitted again every 20 ms.
#pragma once

#include <memory>
#include <utility>

#include "absl/functional/any_invocable.h"

#include "base/common/check.h"
#include "base/env/executor.h"
#include "net/io/loop_gate.h"
#include "net/io/loop_timer.h"

namespace mainstay::transport {

class PoolRunner {
 public:
  PoolRunner(net::Loop& loop, WorkPool& pool)
      : pool_(pool), gate_(net::LoopGate::Open(loop)), again_(loop) {}
  PoolRunner(const PoolRunner&) = delete;
  PoolRunner& operator=(const PoolRunner&) = delete;
  ~PoolRunner() { gate_->Close(); }

  bool busy() const { return busy_; }
  // Runs the blocking job `work` on the thread pool, and then `done` on the event loop. REQUIRES:
  // No earlier job is unfinished (!busy()).
  void Run(absl::AnyInvocable<void()> work, absl::AnyInvocable<void()> done) {
    MS_CHECK(!busy_);
    busy_ = true;
    done_ = std::move(done);
    Offer(std::make_shared<absl::AnyInvocable<void()>>(std::move(work)));
  }

 private:
  static constexpr std::chrono::nanoseconds kOfferAgain = std::chrono::milliseconds(20);

  void Offer(std::shared_ptr<absl::AnyInvocable<void()>> work) {
    const bool taken = pool_.TrySubmit([this, gate = gate_, work] {
      (*work)();
      gate->Post([this] {
        busy_ = false;
        std::exchange(done_, nullptr)();
      });
    });
    if (!taken) {
      again_.Set(kOfferAgain, [this, work] { Offer(work); });
    }
  }

  WorkPool& pool_;
  const std::shared_ptr<net::LoopGate> gate_;
  net::LoopTimer again_;
  absl::AnyInvocable<void()> done_;
  bool busy_ = false;
};

}  // namespace mainstay::transport
