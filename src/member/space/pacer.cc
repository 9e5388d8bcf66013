#include "member/space/pacer.h"

#include <algorithm>
#include <utility>

#include "base/common/keys.h"
#include "base/common/log.h"
#include "base/common/metrics.h"
#include "member/space/prefix_usage.h"
#include "member/space/space_state.h"

namespace mainstay::server {
namespace {

// A flood may approach this share of the quota. The rest is for quiet key groups.
constexpr int64_t kPacingCeilingPercent = 95;
// With less history than this share of the quota, waiting for a compaction would gain too little.
constexpr int64_t kPacingHistoryPercentMin = 5;
// The space above the ceiling lasts for the retention period if this many members use the lowest rate.
constexpr double kWritersAtLowestRate = 8;
// The rate falls by a factor of e this many times during the retention period.
constexpr double kDecaysPerRetention = 3;
// A write may overdraw its allowance if it needs at most this fraction of the free space.
constexpr int64_t kFreeSpaceToOverdraftRatio = 64;
constexpr std::chrono::seconds kBusyFor{1};
constexpr size_t kPacedGroupsMax = 64;
constexpr std::chrono::seconds kAllowanceIdleMax{10};

}  // namespace

double Pacer::Rate(const mvcc::Usage& total) const {
  const int64_t quota = options_.quota_bytes();
  const int64_t ceiling = PercentOf(quota, kPacingCeilingPercent);
  const double bytes = std::max(static_cast<double>(ceiling - total.bytes()) * kDecaysPerRetention,
                                static_cast<double>(quota - ceiling) / kWritersAtLowestRate);
  return bytes / Seconds(options_.emergency_retention) /
         static_cast<double>(std::max<int64_t>(busy_, 1));
}

std::string Pacer::GroupFor(std::string_view key) const {
  std::string group = PrintablePrefix(KeyGroupOf(key));
  if (groups_.size() >= kPacedGroupsMax && !groups_.contains(group)) {
    group = group.substr(0, group.find('/', 1)) + "/*";
  }
  return groups_.size() >= 2 * kPacedGroupsMax && !groups_.contains(group) ? "*" : group;
}

std::optional<std::string> Pacer::Charge(
    std::string_view key, bool alone, int64_t bytes, const mvcc::Usage& total, MonoTime now) {
  const int64_t quota = options_.quota_bytes();
  const bool fills = HistoryFillsStore(quota, total) &&
                     total.history_bytes >= PercentOf(quota, kPacingHistoryPercentMin);
  if (!fills && (!busy() || total.bytes() >= PercentOf(quota, kAlmostFullPercent))) {
    return std::nullopt;
  }
  const std::string name = alone ? PrintablePrefix(key) : GroupFor(key);
  Allowances& allowances = alone ? keys_ : groups_;
  // A flood stays paced after a compaction has made space, until it is below the rate. Otherwise it
  // could fill the store of a member that has not finished the same compaction yet.
  if (const auto found = allowances.find(name);
      !fills && (found == allowances.end() || found->second.exhausted <= now - kBusyFor)) {
    return std::nullopt;
  }
  const double rate = Rate(total);
  const auto cost = static_cast<double>(bytes);
  // The initial allowances of all groups together take at most half of the space below the ceiling.
  const double initial =
      rate * Seconds(options_.emergency_retention) / kDecaysPerRetention / (2 * kPacedGroupsMax);
  Allowance& allowance = allowances.try_emplace(name, Allowance{initial, now}).first->second;
  // The bucket holds one second's worth of bytes, or enough for this write if that is more.
  const double refill = rate * Seconds(now - std::exchange(allowance.updated, now));
  allowance.bytes = std::min(allowance.bytes + refill, std::max(rate, cost));
  const bool may_overdraw = bytes <= (quota - total.bytes()) / kFreeSpaceToOverdraftRatio;
  if (allowance.bytes >= (may_overdraw ? 0 : cost)) {
    allowance.bytes -= cost;
    return std::nullopt;
  }
  busy_ += std::exchange(allowance.exhausted, now) > now - kBusyFor ? 0 : 1;
  if (warnings_.Allow(now)) {
    MS_LOG(kWarn,
           "delaying writes to a prefix that creates history faster than it can be compacted")
        .Str("prefix", name)
        .Num("allowed-bytes-per-second", static_cast<int64_t>(rate))
        .Num("history-bytes", total.history_bytes)
        .Num("quota-size-bytes", quota);
  }
  return name;
}

void Pacer::Tick(MonoTime now) {
  busy_ = 0;
  for (Allowances* allowances : {&groups_, &keys_}) {
    std::erase_if(*allowances, [now](const auto& named) {
      return now - named.second.updated > kAllowanceIdleMax;
    });
    busy_ += std::ranges::count_if(
        *allowances, [now](const auto& named) { return named.second.exhausted > now - kBusyFor; });
  }
}

}  // namespace mainstay::server
