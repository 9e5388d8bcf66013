// Clients choose the keys, so there can be millions of prefixes. Every function here therefore
// bounds its work and its output, and skips over whole prefixes instead of visiting their keys.
#include "member/space/prefix_usage.h"

#include <algorithm>
#include <utility>

#include "fmt/format.h"

#include "base/common/keys.h"

namespace mainstay::member {
namespace {

// A key can be very long, and must not bloat a log line or a metric label.
constexpr size_t kPrintableBytesMax = 256;
// With this many steps, ListSubgroups() finds every group with 1/128 of the store. That keeps the
// promise of LargestPrefixes(), which is 1%.
constexpr size_t kLargestPrefixSteps = 256;
// A wildcard can match any number of prefixes, but an operator needs only those near their limit.
constexpr size_t kFullestMax = 20;
// Keeps one measurement to a few hundred milliseconds. Each quota gets an equal part, so that one
// pattern with very many prefixes does not hide the other quotas.
constexpr size_t kPrefixesExaminedMax = 200'000;

// Adds `found` to the quota's fullest prefixes, and drops the emptiest if there are too many.
void Rank(PrefixUsage found, QuotaUsage* into) {
  const auto fullness = [into](const PrefixUsage& p) { return into->quota.Fullness(p.usage); };
  const auto at =
      std::ranges::upper_bound(into->fullest, fullness(found), std::greater(), fullness);
  into->fullest.insert(at, std::move(found));
  if (into->fullest.size() > kFullestMax) {
    into->fullest.pop_back();
    ++into->omitted;
  }
}

// Returns a directory of `key` under which no key matches `quota`, so that the caller can skip it.
// The directory has as many path components as the pattern, and is not always the shortest one that
// would do. The result is empty if `key` has too few. REQUIRES: `quota` does not match `key`.
std::string_view MismatchedDirectory(const PrefixQuota& quota, std::string_view key) {
  // A match depends only on those components, which all keys under the directory share. A pattern
  // without a final slash reaches into one more component than it has slashes.
  auto directories =
      std::ranges::count(quota.pattern, '/') + (quota.pattern.ends_with('/') ? 0 : 1);
  size_t length = 0;
  for (; directories > 0; --directories) {
    const size_t slash = key.find('/', length);
    if (slash == std::string_view::npos) {
      return {};
    }
    length = slash + 1;
  }
  return key.substr(0, length);
}

QuotaUsage MeasureQuota(const mvcc::ReadView& view,
                        const PrefixQuotas& all,
                        const PrefixQuota& quota) {
  QuotaUsage out{quota};
  const std::string literal = quota.pattern.substr(0, quota.pattern.find('*'));
  if (literal == quota.pattern) {
    out.fullest.push_back({literal, view.UsageOfPrefix(literal)});
    return out;
  }
  std::optional<std::string_view> key = view.FirstKeyFrom(literal);
  for (size_t steps = 0; key && key->starts_with(literal); ++steps) {
    if (steps == kPrefixesExaminedMax / all.size()) {
      out.incomplete = true;
      break;
    }
    const std::optional<std::string_view> prefix = quota.Match(*key);
    // A prefix that has a more specific quota, as "/registry/pods/" may have beside "/registry/*/",
    // is not bound by this one. It would otherwise be listed against the wrong limit.
    if (prefix && !IsOverridden(all, quota, *prefix)) {
      // The key index also has deleted keys. A prefix with only those is not worth listing.
      if (const mvcc::Usage usage = view.UsageOfPrefix(*prefix); usage.keys > 0) {
        Rank({std::string(*prefix), usage}, &out);
      }
    }
    // Continue behind the prefix, or else behind this one key. A skipped prefix contains a slash,
    // so it always has a proper range end.
    const std::string_view skipped = prefix ? *prefix : MismatchedDirectory(quota, *key);
    key = view.FirstKeyFrom(skipped.empty() ? std::string(*key) + '\0' : RangeEndOfPrefix(skipped));
  }
  return out;
}

}  // namespace

std::string PrintablePrefix(std::string_view prefix) {
  std::string out;
  for (const char c : prefix.substr(0, kPrintableBytesMax)) {
    out += c >= ' ' && c <= '~' ? std::string(1, c)
                                : fmt::format("\\x{:02x}", static_cast<uint8_t>(c));
  }
  return prefix.size() > kPrintableBytesMax ? out + "..." : out;
}

Subgroup SubgroupOf(const KeySchema& schema, std::string_view parent, std::string_view key) {
  key = key.substr(0, kGroupPrefixBytesMax);
  const std::string_view resource = schema.Parse(key).resource_prefix;
  if (resource.size() > parent.size()) {
    return {resource};
  }
  // A resource is one kind of object in the key schema, such as Kubernetes' pods, and the root is
  // the directory of all resources. A key below the root that belongs to no resource is a group of
  // its own. Its directory could also contain resources, and groups must not overlap.
  const bool beside_resources =
      resource.empty() && !schema.root().empty() && key.starts_with(schema.root());
  // The search starts behind the first byte, because the directory "/" would hold almost all keys.
  const size_t slash = key.find('/', std::max<size_t>(parent.size(), 1));
  if (beside_resources || slash == std::string_view::npos) {
    // A key that was cut off above stands for all keys that begin with those bytes.
    return {key, key.size() < kGroupPrefixBytesMax};
  }
  return {key.substr(0, slash + 1)};
}

// Walks through the parent's bytes, as ReadView::KeyAtByteOffset() lays them out. The first half of
// the steps go from one subgroup to the next. The other steps are spread evenly over the remaining
// bytes, so they cannot miss a subgroup that is larger than the distance between two steps.
SubgroupList ListSubgroups(const KeySchema& schema,
                           const mvcc::ReadView& view,
                           std::string_view parent,
                           size_t count) {
  SubgroupList out;
  int64_t offset = view.ByteOffsetOf(parent);
  const int64_t end = offset + view.UsageOfPrefix(parent).bytes();
  for (int64_t group_end = offset; offset < end;) {
    const Subgroup group = SubgroupOf(schema, parent, view.KeyAtByteOffset(offset).value_or(""));
    const mvcc::Usage usage =
        group.is_key ? view.UsageOf({group.prefix, {}}) : view.UsageOfPrefix(group.prefix);
    out.groups.push_back({group, usage});
    // A step that skips ahead can land in the middle of a group, whose start must then be looked
    // up.
    const int64_t start = offset == group_end ? offset : view.ByteOffsetOf(group.prefix);
    out.skipped_bytes_max = std::max(out.skipped_bytes_max, start - group_end);
    group_end = start + usage.bytes();
    const auto steps_left = static_cast<int64_t>(count - std::min(count, out.groups.size()));
    // The stride is rounded up, so that `count` steps are sure to reach the end.
    const int64_t stride =
        out.groups.size() < count / 2 ? 0 : (end - offset + steps_left) / (steps_left + 1);
    offset = std::max(group_end, offset + stride);
    if (offset >= end) {
      out.skipped_bytes_max = std::max(out.skipped_bytes_max, end - group_end);
    }
  }
  return out;
}

std::vector<PrefixUsage> LargestPrefixes(const KeySchema& schema,
                                         const mvcc::ReadView& view,
                                         size_t count) {
  std::vector<PrefixUsage> out;
  for (const auto& [group, usage] : ListSubgroups(schema, view, "", kLargestPrefixSteps).groups) {
    out.push_back({std::string(group.prefix), usage});
  }
  std::ranges::stable_sort(out, std::greater(),
                           [](const PrefixUsage& p) { return p.usage.bytes(); });
  out.resize(std::min(out.size(), count));
  return out;
}

std::vector<QuotaUsage> MeasureQuotas(const mvcc::ReadView& view, const PrefixQuotas& quotas) {
  std::vector<QuotaUsage> out;
  for (const PrefixQuota& quota : quotas) {
    out.push_back(MeasureQuota(view, quotas, quota));
  }
  return out;
}

}  // namespace mainstay::member
