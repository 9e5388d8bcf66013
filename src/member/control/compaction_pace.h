// CompactionPace decides when the applier takes the next step of a compaction. The steps and the
// clients' writes share one thread. A compaction normally gets at most a quarter of its time, which
// keeps the latency of writes low.
//
// Under heavy load, that share may free history more slowly than the writes create it, and the
// store would fill up. So a compaction that is "behind" gets half of the time, even if entries
// wait.
#pragma once

#include <algorithm>
#include <chrono>

#include "member/control/readings.h"

namespace mainstay::member {

class CompactionPace {
 public:
  // Notes a request to compact. `running` is true if the previous compaction has not finished.
  void OnRequest(Span now, bool running) {
    const Span allowed = std::min((now - requested_at_) / kIntervalPart, kBehindAfterMax);
    behind_at_ = running ? now : now + allowed;
    requested_at_ = now;
  }
  // Returns when the next step is due, after one that was `due` and ran from `began` until `ended`.
  Span NextStep(Span due, Span began, Span ended) const {
    const Span took = ended - began;
    // Starting every 2 * `took` is half of the time, and resting for 3 * `took` is a quarter.
    return ended > behind_at_ ? std::clamp(due, began - kCreditMax, began) + 2 * took
                              : ended + std::max(3 * took, kRestMin);
  }

 private:
  // A compaction is behind after this part of the time between the last two requests, or after
  // kBehindAfterMax. It must end well before the next request, and a fixed time alone would mean
  // nothing for a client that compacts more often than that.
  static constexpr int kIntervalPart = 10;
  static constexpr Span kBehindAfterMax = std::chrono::seconds(30);
  // After a long batch of entries, a compaction that is behind makes up for at most this time.
  // Making up for all of it would hold up the next writes for just as long.
  static constexpr Span kCreditMax = std::chrono::milliseconds(10);
  // Very short steps must not keep the applier's thread from sleeping.
  static constexpr Span kRestMin = std::chrono::milliseconds(1);

  // The first request has no predecessor. This value gives it the whole of kBehindAfterMax.
  Span requested_at_ = -kIntervalPart * kBehindAfterMax;
  Span behind_at_{0};  // A compaction that a restart has interrupted is behind.
};

}  // namespace mainstay::member
