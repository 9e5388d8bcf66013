// Implements ReportUsage(). hot_keys.cc implements FindHotKeys().
#include "api/admin/usage_report.h"

#include <algorithm>
#include <map>
#include <tuple>
#include <utility>

namespace mainstay::api::admin {
namespace {

constexpr int kUsageDepthMax = 8;
constexpr int kUsageChildrenDefault = 100, kUsageChildrenMax = 1000;
constexpr int kLargestValuesMax = 1000;
constexpr size_t kGroupsInResponseMax = 5000;
// The number of levels with a single group that do not count toward the requested depth.
constexpr int kSingleGroupLevelsMax = 8;
constexpr size_t kResourcesExaminedMax = 4000;
constexpr std::string_view kClusterScoped = "(cluster-scoped)";

// A group that has been measured, and may become part of the response.
struct MeasuredGroup {
  member::Subgroup group;
  mvcc::Usage usage = {};
  int64_t growth_bytes = 0;
  bool growth_exact = true;
};

// Builds the tree of groups in a UsageResponse.
class UsageTreeBuilder {
 public:
  // `earlier` is the sample against which growth is measured, or null if there is none.
  UsageTreeBuilder(const UsageRequest& request,
                   const KeySchema& schema,
                   const mvcc::ReadView& view,
                   const SampledGroup* earlier,
                   size_t steps_max)
      : request_(request),
        schema_(schema),
        view_(view),
        earlier_(earlier),
        steps_left_(steps_max) {}

  void Build(UsageResponse& response) {
    const MeasuredGroup all = Measure({request_.prefix()}, view_.UsageOfPrefix(request_.prefix()));
    Describe(all, *response.mutable_root());
    if (request_.by_namespace()) {
      AddNamespaces(all, response);
    } else {
      AddDirectories(response);
    }
  }

 private:
  struct Namespace {
    MeasuredGroup total;  // Its prefix is the name of the namespace.
    std::vector<MeasuredGroup> resources;
  };
  using Namespaces = std::map<std::string_view, Namespace>;

  MeasuredGroup Measure(const member::Subgroup& group, const mvcc::Usage& usage) const {
    if (earlier_ == nullptr) {
      return {group, usage, 0, false};
    }
    const SampledGroup::Size before = earlier_->SizeOf(schema_, group);
    return {group, usage, usage.live_bytes - before.live_bytes, before.exact};
  }

  // Measures up to `steps` subgroups of `parent`. Adds the size of the largest one that it may have
  // skipped to `*skipped_bytes_max`.
  std::vector<MeasuredGroup> List(std::string_view parent,
                                  size_t steps,
                                  int64_t* skipped_bytes_max) {
    const member::SubgroupList list = member::ListSubgroups(schema_, view_, parent, steps);
    steps_left_ -= std::min(steps_left_, list.groups.size());
    *skipped_bytes_max += list.skipped_bytes_max;
    std::vector<MeasuredGroup> groups;
    groups.reserve(list.groups.size());
    for (const auto& [group, usage] : list.groups) {
      groups.push_back(Measure(group, usage));
    }
    return groups;
  }

  void Describe(const MeasuredGroup& from, UsageGroup& to) const {
    to.set_name(member::PrintablePrefix(from.group.prefix));
    to.set_prefix(std::string(from.group.prefix));
    to.set_is_key(from.group.is_key);
    to.set_resource(member::PrintablePrefix(schema_.ResourceOf(from.group.prefix)));
    to.set_keys(from.usage.keys);
    to.set_live_bytes(from.usage.live_bytes);
    to.set_history_bytes(from.usage.history_bytes);
    to.set_growth_bytes(from.growth_bytes);
    to.set_growth_exact(from.growth_exact);
  }

  static void DescribeSkipped(int64_t skipped_bytes_max, UsageGroup& to) {
    to.set_partial(skipped_bytes_max > 0);
    to.set_skipped_bytes_max(skipped_bytes_max);
  }

  void DescribeGrewMost(const std::vector<MeasuredGroup>& groups, UsageResponse& response) const {
    const auto most = std::ranges::max_element(groups, {}, &MeasuredGroup::growth_bytes);
    if (most != groups.end() && most->growth_bytes > 0) {
      Describe(*most, *response.mutable_grew_most());
    }
  }

  // Moves the groups that come first in the requested order to the front of `groups`, and adds them to
  // `parent`.
  void AddChildren(std::vector<MeasuredGroup>& groups, UsageGroup& parent) {
    const auto limit = RequestedOr(request_.limit(), kUsageChildrenDefault, kUsageChildrenMax);
    const size_t count = std::min({groups.size(), static_cast<size_t>(limit), groups_left_});
    groups_left_ -= count;
    const auto rank = [this](const MeasuredGroup& g) {
      return std::tuple(request_.sort_by_growth() ? -g.growth_bytes : 0, -g.usage.bytes(),
                        g.group.prefix);
    };
    const auto end = groups.begin() + static_cast<std::ptrdiff_t>(count);
    std::ranges::partial_sort(groups, end, {}, rank);
    for (auto group = groups.begin(); group != end; ++group) {
      Describe(*group, *parent.add_children());
    }
  }

  // Adds the children of `parent`, and returns all subgroups that it has measured.
  std::vector<MeasuredGroup> Expand(UsageGroup& parent, size_t steps) {
    if (parent.is_key() || parent.prefix().size() >= member::kGroupPrefixBytesMax ||
        groups_left_ == 0) {
      return {};
    }
    int64_t skipped_bytes_max = 0;
    std::vector<MeasuredGroup> groups = List(parent.prefix(), steps, &skipped_bytes_max);
    DescribeSkipped(skipped_bytes_max, parent);
    AddChildren(groups, parent);
    return groups;
  }

  // Each level gets an equal share of the remaining steps, and so does each group within a level.
  void AddDirectories(UsageResponse& response) {
    auto levels = static_cast<size_t>(RequestedOr(request_.depth(), 1, kUsageDepthMax));
    UsageGroup* top = response.mutable_root();
    std::vector<MeasuredGroup> groups = Expand(*top, steps_left_ / levels);
    for (int i = 0; i < kSingleGroupLevelsMax && groups.size() == 1 && !groups[0].group.is_key;
         ++i) {
      top = top->mutable_children(0);
      groups = Expand(*top, steps_left_ / levels);
    }
    DescribeGrewMost(groups, response);
    for (std::vector<UsageGroup*> level{top}; --levels > 0;) {
      std::vector<UsageGroup*> below;
      for (UsageGroup* parent : level) {
        below.insert(below.end(), parent->mutable_children()->pointer_begin(),
                     parent->mutable_children()->pointer_end());
      }
      for (size_t i = 0; i < below.size(); ++i) {
        Expand(*below[i], steps_left_ / levels / (below.size() - i));
      }
      level = std::move(below);
    }
  }

  // Returns the Kubernetes resources among the requested keys, those with the fewest keys first.
  std::vector<MeasuredGroup> Resources(const MeasuredGroup& all, int64_t* skipped_bytes_max) {
    const std::string_view prefix = request_.prefix();
    if (!schema_.Parse(prefix).resource_prefix.empty()) {
      return {all};
    }
    std::vector<MeasuredGroup> resources =
        List(schema_.root().starts_with(prefix) ? schema_.root() : prefix, kResourcesExaminedMax,
             skipped_bytes_max);
    std::erase_if(resources, [this](const MeasuredGroup& g) {
      return schema_.Parse(g.group.prefix).resource_prefix.empty();
    });
    std::ranges::stable_sort(resources, {}, [](const MeasuredGroup& g) { return g.usage.keys; });
    return resources;
  }

  static void AddToNamespace(std::string_view name, const MeasuredGroup& part, Namespaces& all) {
    Namespace& to = all[name];
    to.total.group.prefix = name;
    to.total.usage += part.usage;
    to.total.growth_bytes += part.growth_bytes;
    to.total.growth_exact &= part.growth_exact;
    to.resources.push_back(part);
  }

  // Counts the objects of a resource as shrinkage if they have all left a namespace and the store.
  void SubtractVanished(Namespaces& namespaces) const {
    for (const SampledGroup& resource : earlier_->children) {
      for (const SampledGroup& part : resource.children) {
        const auto found = namespaces.find(schema_.Parse(part.prefix).namespace_name);
        if (found != namespaces.end() && part.prefix.starts_with(request_.prefix()) &&
            view_.UsageOfPrefix(part.prefix).bytes() == 0) {
          found->second.total.growth_bytes -= part.live_bytes;
        }
      }
    }
  }

  Namespaces MeasureNamespaces(const MeasuredGroup& all, int64_t* skipped_bytes_max) {
    const std::vector<MeasuredGroup> resources = Resources(all, skipped_bytes_max);
    Namespaces namespaces;
    for (size_t i = 0; i < resources.size(); ++i) {
      // The steps that a small resource does not need go to the larger ones after it.
      const size_t steps = steps_left_ / (resources.size() - i);
      int64_t skipped = 0;
      bool namespaced = false;
      for (const MeasuredGroup& part : List(resources[i].group.prefix, steps, &skipped)) {
        const std::string_view name = schema_.Parse(part.group.prefix).namespace_name;
        if (!name.empty()) {
          namespaced = true;
          AddToNamespace(name, part, namespaces);
        }
      }
      if (namespaced) {
        *skipped_bytes_max += skipped;
      } else if (resources[i].usage.bytes() > 0) {
        AddToNamespace(kClusterScoped, resources[i], namespaces);
      }
    }
    if (earlier_ != nullptr) {
      SubtractVanished(namespaces);
    }
    return namespaces;
  }

  void AddNamespaces(const MeasuredGroup& all, UsageResponse& response) {
    int64_t skipped_bytes_max = 0;
    Namespaces namespaces = MeasureNamespaces(all, &skipped_bytes_max);
    std::vector<MeasuredGroup> totals;
    for (auto& [name, measured] : namespaces) {
      measured.total.growth_exact &= skipped_bytes_max == 0;
      totals.push_back(measured.total);
    }
    UsageGroup& root = *response.mutable_root();
    DescribeSkipped(skipped_bytes_max, root);
    AddChildren(totals, root);
    for (UsageGroup& child : *root.mutable_children()) {
      if (request_.depth() > 1) {
        AddChildren(namespaces.at(child.prefix()).resources, child);
      }
      child.clear_prefix();
    }
    DescribeGrewMost(totals, response);
    if (response.has_grew_most()) {
      response.mutable_grew_most()->clear_prefix();
    }
  }

  const UsageRequest& request_;
  const KeySchema& schema_;
  const mvcc::ReadView& view_;
  const SampledGroup* const earlier_;
  size_t steps_left_;
  size_t groups_left_ = kGroupsInResponseMax;
};

void AddLargestValues(const KeySchema& schema,
                      const UsageRequest& request,
                      const mvcc::ReadView& view,
                      UsageResponse& response) {
  const auto count =
      static_cast<size_t>(RequestedOr(request.largest_values(), 0, kLargestValuesMax));
  for (const std::string_view key : view.LargestKeys(request.prefix(), count)) {
    LargeValue& value = *response.add_largest_values();
    value.set_name(member::PrintablePrefix(key));
    value.set_key(std::string(key.substr(0, member::kGroupPrefixBytesMax)));
    value.set_resource(member::PrintablePrefix(schema.ResourceOf(value.key())));
    value.set_live_bytes(view.UsageOf({key, {}}).live_bytes);
  }
}

void AddTotalSamples(const mvcc::ReadView& view,
                     const UsageSamples& samples,
                     const Clock& clock,
                     UsageResponse& response) {
  std::deque<UsageSamples::Total> totals = samples.minutes();
  const MonoTime now = clock.Now();
  const WallTime wall_now = clock.WallNow();
  totals.push_back({now, view.revision(), view.UsageOfPrefix("")});
  for (const UsageSamples::Total& total : totals) {
    UsageSample& sample = *response.add_samples();
    sample.set_time((wall_now - (now - total.time)) / std::chrono::seconds(1));
    sample.set_live_bytes(total.usage.live_bytes);
    sample.set_history_bytes(total.usage.history_bytes);
  }
}

}  // namespace

UsageResponse ReportUsage(const UsageRequest& request,
                          const mvcc::ReadView& view,
                          const UsageSamples& samples,
                          const Clock& clock,
                          size_t groups_examined_max) {
  constexpr int64_t kSecondsMax = kGrowthPeriodMax / std::chrono::seconds(1);
  const MonoTime now = clock.Now();
  const std::shared_ptr<const UsageSamples::Groups> earlier = samples.GroupsAt(
      now - std::chrono::seconds(RequestedOr(request.growth_seconds(), kSecondsMax, kSecondsMax)));
  UsageResponse response;
  response.set_revision(view.revision());
  if (earlier != nullptr) {
    response.set_growth_seconds(
        std::max<int64_t>((now - earlier->time) / std::chrono::seconds(1), 1));
  }
  UsageTreeBuilder(request, samples.schema(), view, earlier != nullptr ? &earlier->root : nullptr,
                   groups_examined_max)
      .Build(response);
  AddLargestValues(samples.schema(), request, view, response);
  if (request.samples()) {
    AddTotalSamples(view, samples, clock, response);
  }
  return response;
}

}  // namespace mainstay::api::admin
