#include "member/datadir/recent_syncs.h"

#include <chrono>
#include <cstdint>
#include <utility>

#include "base/common/metrics.h"

namespace mainstay::member {
namespace {

// A shorter period shows a slow disk sooner, but has fewer samples. The minimum count keeps an idle
// member from reporting the quantiles of one or two syncs.
constexpr std::chrono::seconds kSyncPeriodMin{30};
constexpr uint64_t kSyncsPerPeriodMin = 20;

}  // namespace

void RecentSyncs::Record(MonoTime began, MonoTime ended) {
  MutexLock lock(mu_);
  if (current_.syncs.count() >= kSyncsPerPeriodMin && began - current_.began >= kSyncPeriodMin) {
    previous_ = std::exchange(current_, {});
  }
  if (current_.syncs.count() == 0) {
    current_.began = began;
  }
  current_.syncs.Record(Seconds(ended - began));
}

RecentSyncs::Summary RecentSyncs::Summarize() const {
  MutexLock lock(mu_);
  LatencyHistogram both = previous_.syncs;
  both.Add(current_.syncs);
  return {both.Summarize(), previous_.syncs.count() > 0 ? previous_.began : current_.began};
}

}  // namespace mainstay::member
