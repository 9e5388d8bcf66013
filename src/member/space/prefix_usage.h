// Finds the prefixes that occupy the store, from the sums in the key index. No function reads the
// disk or visits every key.
//
// Threads     All functions are thread-safe.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "base/common/key_schema.h"
#include "member/space/prefix_quota.h"
#include "store/mvcc/store.h"

namespace mainstay::member {

struct PrefixUsage {
  std::string prefix;
  mvcc::Usage usage;
};

// Returns `prefix` as printable ASCII, for log lines, metric labels and tables. Other bytes become
// \xNN, and a prefix of more than 256 bytes is cut off with "...".
std::string PrintablePrefix(std::string_view prefix);

// Keys that agree in this many bytes are never split into different groups. The limit bounds the
// time for comparing keys and the memory for the names of groups.
inline constexpr size_t kGroupPrefixBytesMax = 512;

// A node in the tree of directories that `mainstayctl du` shows.
struct Subgroup {
  std::string_view prefix;
  bool is_key = false;  // If true, the group is the single key `prefix`.
};
// Returns the subgroup of `parent` that contains `key`. That is the key's resource, such as
// Kubernetes' pods, if `parent` is shorter than the resource's prefix. Otherwise it is the key's
// next directory, or the key itself. The result points into `key`. REQUIRES: `key` starts with
// `parent`.
Subgroup SubgroupOf(const KeySchema& schema, std::string_view parent, std::string_view key);

struct SubgroupUsage {
  Subgroup group;
  mvcc::Usage usage;
};
struct SubgroupList {
  std::vector<SubgroupUsage> groups;  // In key order. The prefixes are valid as long as the view.
  // An upper bound for Usage::bytes() of each subgroup that is missing, or 0 if the list is
  // complete.
  int64_t skipped_bytes_max = 0;
};
// Measures up to `count` subgroups of `parent`, in O(count * log n) time. The list is complete if
// there are at most count / 2 subgroups. Otherwise it has at least those with 2 / count of the
// parent's bytes.
SubgroupList ListSubgroups(const KeySchema& schema,
                           const mvcc::ReadView& view,
                           std::string_view parent,
                           size_t count);

// Returns at most `count` subgroups of the whole store, the largest first. Groups with less than 1%
// of the store's bytes may be missing.
std::vector<PrefixUsage> LargestPrefixes(const KeySchema& schema,
                                         const mvcc::ReadView& view,
                                         size_t count);

// The usage of one prefix quota.
struct QuotaUsage {
  PrefixQuota quota;
  std::vector<PrefixUsage> fullest = {};  // At most 20 prefixes, the fullest first.
  int64_t omitted = 0;                    // The number of further prefixes.
  bool incomplete = false;  // True if there were too many prefixes to examine them all.
};
// Measures the prefixes to which each quota applies. It examines up to 200,000 prefixes in total,
// which can take a few hundred milliseconds, so call it on a worker pool.
std::vector<QuotaUsage> MeasureQuotas(const mvcc::ReadView& view, const PrefixQuotas& quotas);

}  // namespace mainstay::member
