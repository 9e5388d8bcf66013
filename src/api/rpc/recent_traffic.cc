#include "api/rpc/recent_traffic.h"

#include <algorithm>
#include <vector>

#include "base/common/check.h"
#include "base/common/metrics.h"
#include "base/common/status.h"

namespace mainstay::api {
namespace {

void AddTally(const ReadTally& from, ReadTally& to) {
  to.reads += from.reads;
  to.bytes += from.bytes;
  to.slowest_seconds = std::max(to.slowest_seconds, from.slowest_seconds);
}

void AddTallies(const ReadsByMethod& from, ReadsByMethod& to) {
  for (size_t method = 0; method < from.size(); ++method) {
    AddTally(from[method], to[method]);
  }
}

// Moves the lighter half of the groups to kOtherGroups.
void FoldLightGroups(TrafficCounts& period) {
  std::vector<std::pair<uint64_t, std::string_view>> ranked;
  for (const auto& [group, tallies] : period.groups) {
    uint64_t weight = 0;
    for (const ReadTally& tally : tallies) {
      weight += tally.reads * kBytesPerRead + tally.bytes;
    }
    ranked.emplace_back(weight, group);
  }
  std::ranges::nth_element(ranked, ranked.begin() + std::ssize(ranked) / 2);
  ranked.resize(ranked.size() / 2);
  ReadsByMethod folded;
  for (const auto& [weight, group] : ranked) {
    // Removing an element does not move the others, so their names stay valid.
    AddTallies(period.groups.extract(ToAbsl(group)).mapped(), folded);
  }
  AddTallies(folded, period.groups[ToAbsl(kOtherGroups)]);
}

}  // namespace

void RecentTraffic::CountRead(const CallTrace& trace) {
  MS_CHECK(trace.read_method.has_value());
  const auto method = static_cast<size_t>(*trace.read_method);
  const double seconds = Seconds(trace.TimeWithoutSending());
  MutexLock lock(mu_);
  TrafficCounts& period = PeriodAt(trace.counted_until);
  (trace.subject.ranges ? period.lists : period.gets).Record(seconds);
  AddTally({1, trace.response_bytes, seconds}, period.groups[ToAbsl(GroupOf(trace))][method]);
  if (period.groups.size() > kGroupsMax) {
    FoldLightGroups(period);
  }
}

void RecentTraffic::CountWrite(const CallTrace& trace) {
  MutexLock lock(mu_);
  PeriodAt(trace.counted_until).writes.Record(Seconds(trace.TimeWithoutSending()));
}

void RecentTraffic::AddTo(TrafficCounts& sum) const {
  MutexLock lock(mu_);
  for (const TrafficCounts& period : periods_) {
    if (period.since + kPeriod <= sum.since) {
      continue;
    }
    for (const auto& [group, tallies] : period.groups) {
      AddTallies(tallies, sum.groups[group]);
    }
    sum.gets.Add(period.gets);
    sum.lists.Add(period.lists);
    sum.writes.Add(period.writes);
  }
}

TrafficCounts& RecentTraffic::PeriodAt(MonoTime now) {
  TrafficCounts& period = periods_[static_cast<size_t>(now / kPeriod) % periods_.size()];
  if (period.since != StartOfPeriod(now)) {
    period = TrafficCounts();
    period.since = StartOfPeriod(now);
  }
  return period;
}

std::string_view RecentTraffic::GroupOf(const CallTrace& trace) {
  const std::string_view key = trace.read_prefix.view();
  std::string_view resource = schema_->Parse(key).resource_prefix;
  // Before an API server serves a list from its cache, it asks for the current revision. It does so
  // with a get of the resource's prefix, which may lack the final slash.
  if (resource.empty() && !trace.subject.ranges && key.starts_with(schema_->root())) {
    scratch_.assign(key).push_back('/');
    resource = schema_->Parse(scratch_).resource_prefix;
  }
  if (!resource.empty()) {
    return resource;
  }
  const size_t slash = key.find('/', 1);
  return slash == std::string_view::npos ? kTopLevelGroup : key.substr(0, slash + 1);
}

}  // namespace mainstay::api
