#include "api/admin/usage_samples.h"

#include <algorithm>
#include <functional>
#include <utility>

namespace mainstay::api::admin {
namespace {

constexpr std::chrono::hours kMinuteSamplesKept{24};
// These limits apply to one sample of groups. A step measures one group.
constexpr size_t kSampleBytesMax = 512 << 10;
constexpr size_t kSampleStepsMax = 32'000;
constexpr int kSampleLevelsMax = 8;
// These limits apply to the subgroups of one group. Few single keys are recorded, so that directories
// with many keys leave memory for the others.
constexpr size_t kSampleStepsPerGroup = 2000;
constexpr int kSampleKeysPerGroup = 32;

// Builds one sample level by level, so that the limits cut off the deepest and smallest groups.
class GroupSampler {
 public:
  GroupSampler(const KeySchema& schema, const mvcc::ReadView& view)
      : schema_(schema), view_(view) {}

  SampledGroup Run() {
    SampledGroup root = Unexpanded("", view_.UsageOfPrefix(""));
    std::vector<SampledGroup*> level{&root};
    for (int depth = 0; depth < kSampleLevelsMax; ++depth) {
      std::ranges::stable_sort(level, std::greater(), &SampledGroup::live_bytes);
      std::vector<SampledGroup*> below;
      for (SampledGroup* parent : level) {
        if (steps_ + kSampleStepsPerGroup > kSampleStepsMax) {
          return root;
        }
        Expand(*parent);
        for (SampledGroup& child : parent->children) {
          if (!member::SubgroupOf(schema_, parent->prefix, child.prefix).is_key &&
              child.prefix.size() < member::kGroupPrefixBytesMax) {
            below.push_back(&child);
          }
        }
      }
      level = std::move(below);
    }
    return root;
  }

 private:
  static SampledGroup Unexpanded(std::string_view prefix, const mvcc::Usage& usage) {
    return {std::string(prefix), usage.live_bytes, usage.live_bytes, usage.live_bytes};
  }

  // Records the largest subgroups of `parent` as its children.
  void Expand(SampledGroup& parent) {
    member::SubgroupList list =
        member::ListSubgroups(schema_, view_, parent.prefix, kSampleStepsPerGroup);
    steps_ += list.groups.size();
    std::ranges::stable_sort(list.groups, std::greater(),
                             [](const member::SubgroupUsage& g) { return g.usage.live_bytes; });
    int64_t directory_bytes_max = list.skipped_bytes_max;
    int keys = 0;
    for (const auto& [group, usage] : list.groups) {
      const size_t cost = sizeof(SampledGroup) + group.prefix.size();
      if (usage.live_bytes > 0 && bytes_ + cost <= kSampleBytesMax &&
          (!group.is_key || ++keys <= kSampleKeysPerGroup)) {
        bytes_ += cost;
        parent.children.push_back(Unexpanded(group.prefix, usage));
        parent.omitted_bytes -= usage.live_bytes;
      } else if (!group.is_key) {
        directory_bytes_max = std::max(directory_bytes_max, usage.live_bytes);
      }
    }
    parent.omitted_directory_bytes_max = std::min(directory_bytes_max, parent.omitted_bytes);
    parent.children.shrink_to_fit();
    std::ranges::sort(parent.children, {}, &SampledGroup::prefix);
  }

  const KeySchema& schema_;
  const mvcc::ReadView& view_;
  size_t steps_ = 0, bytes_ = 0;
};

// Drops the oldest samples, except for the newest one that is not after `oldest_needed`.
template <class Sample, class TimeOf>
void DropSamplesBefore(MonoTime oldest_needed, std::deque<Sample>& samples, TimeOf time_of) {
  while (samples.size() > 1 && std::invoke(time_of, samples[1]) <= oldest_needed) {
    samples.pop_front();
  }
}

}  // namespace

SampledGroup::Size SampledGroup::SizeOf(const KeySchema& schema,
                                        const member::Subgroup& wanted) const {
  if (!wanted.is_key && wanted.prefix == prefix) {
    return {live_bytes};
  }
  const member::Subgroup next = member::SubgroupOf(schema, prefix, wanted.prefix);
  auto child = std::ranges::lower_bound(children, next.prefix, std::less(), &SampledGroup::prefix);
  const bool found = child != children.end() && child->prefix == next.prefix;
  if (!next.is_key) {
    return found ? child->SizeOf(schema, wanted)
                 : Size{omitted_directory_bytes_max, omitted_directory_bytes_max == 0};
  }
  if (wanted.is_key) {
    return found ? Size{child->live_bytes} : Size{omitted_bytes, omitted_bytes == 0};
  }
  // The wanted prefix ends within a name, so it can cover several subgroups.
  Size sum{omitted_bytes, omitted_bytes == 0};
  for (; child != children.end() && child->prefix.starts_with(wanted.prefix); ++child) {
    sum.live_bytes += child->live_bytes;
  }
  return sum;
}

bool UsageSamples::RunOnce() {
  const MonoTime now = clock_.Now();
  if (now < next_total_) {
    return false;
  }
  next_total_ = now + std::chrono::seconds(1);
  // The entries that the member applies at startup must not count as growth.
  if (server_.ready() && server_.store_ok()) {
    const mvcc::ReadView view = server_.View();
    AddTotal(view, now);
    if (now >= next_groups_) {
      next_groups_ = now + kGroupSampleInterval;
      AddGroups(view, now);
    }
  }
  return true;
}

void UsageSamples::AddTotal(const mvcc::ReadView& view, MonoTime now) {
  const Total total{now, view.revision(), view.UsageOfPrefix("")};
  MutexLock lock(mu_);
  seconds_.push_back(total);
  DropSamplesBefore(now - kHotKeysWindowMax, seconds_, &Total::time);
  if (minutes_.empty() || now - minutes_.back().time >= std::chrono::minutes(1)) {
    minutes_.push_back(total);
    DropSamplesBefore(now - kMinuteSamplesKept, minutes_, &Total::time);
  }
}

void UsageSamples::AddGroups(const mvcc::ReadView& view, MonoTime now) {
  auto sample = std::make_shared<const Groups>(Groups{now, GroupSampler(schema(), view).Run()});
  MutexLock lock(mu_);
  groups_.push_back(std::move(sample));
  DropSamplesBefore(now - kGrowthPeriodMax, groups_, &Groups::time);
}

std::deque<UsageSamples::Total> UsageSamples::seconds() const {
  MutexLock lock(mu_);
  return seconds_;
}

std::deque<UsageSamples::Total> UsageSamples::minutes() const {
  MutexLock lock(mu_);
  return minutes_;
}

std::shared_ptr<const UsageSamples::Groups> UsageSamples::GroupsAt(MonoTime time) const {
  MutexLock lock(mu_);
  std::shared_ptr<const Groups> found;
  for (const std::shared_ptr<const Groups>& sample : groups_) {
    if (found == nullptr || sample->time <= time) {
      found = sample;
    }
  }
  return found;
}

}  // namespace mainstay::api::admin
