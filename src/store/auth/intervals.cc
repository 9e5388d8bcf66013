#include "store/auth/intervals.h"

#include <algorithm>
#include <utility>

namespace mainstay::auth {
namespace {

constexpr std::string_view kToTheEnd("\0", 1);

// Returns true if range end `a` is less than range end `b`. An empty end is treated as infinite.
bool EndsBefore(std::string_view a, std::string_view b) {
  return !a.empty() && (b.empty() || a < b);
}

}  // namespace

void Intervals::Add(std::string_view key, std::string_view range_end) {
  if (key.empty()) {
    // Ignore a range that starts at the empty key, to match etcd. There, such a permission grants
    // nothing, because the permission check treats the empty key as greater than all other keys.
    return;
  }
  Interval interval{std::string(key), std::string(range_end)};
  if (range_end.empty()) {
    interval.end = interval.begin + '\0';
  } else if (range_end == kToTheEnd) {
    interval.end.clear();
  } else if (range_end <= key) {
    return;
  }
  intervals_.push_back(std::move(interval));
}

void Intervals::Build() {
  std::sort(intervals_.begin(), intervals_.end(),
            [](const Interval& a, const Interval& b) { return a.begin < b.begin; });
  std::vector<Interval> joined;
  for (Interval& next : intervals_) {
    if (joined.empty() || EndsBefore(joined.back().end, next.begin)) {
      joined.push_back(std::move(next));
    } else if (EndsBefore(joined.back().end, next.end)) {
      joined.back().end = std::move(next.end);
    }
  }
  intervals_ = std::move(joined);
}

const Intervals::Interval* Intervals::LastFrom(std::string_view key) const {
  const auto after = std::upper_bound(
      intervals_.begin(), intervals_.end(), key,
      [](std::string_view k, const Interval& interval) { return k < interval.begin; });
  return after != intervals_.begin() ? &*std::prev(after) : nullptr;
}

bool Intervals::Cover(std::string_view key, std::string_view range_end) const {
  const Interval* const around = LastFrom(key);
  if (around == nullptr || (!around->end.empty() && key >= around->end)) {
    return false;
  }
  if (range_end == kToTheEnd) {
    return around->end.empty();
  }
  return range_end.empty() || !EndsBefore(around->end, range_end);
}

}  // namespace mainstay::auth
