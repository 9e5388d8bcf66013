// Finds the prefixes that occupy the store, from the sums in the key index. No function reads the
// disk or visits every key.
//
// Threads     All functions are thread-safe.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "member/space/prefix_quota.h"
#include "store/mvcc/store.h"

namespace mainstay::server {

struct PrefixUsage {
  std::string prefix;
  mvcc::Usage usage;
};

// Returns `prefix` as printable ASCII, for log lines, metric labels and tables. Other bytes become
// \xNN, and a prefix of more than 256 bytes is cut off with "...".
std::string PrintablePrefix(std::string_view prefix);

// Returns at most `count` key groups (see KeyGroupOf()), the largest first. A key without a group
// stands for itself. Groups with less than 1% of the store's bytes may be missing.
std::vector<PrefixUsage> LargestPrefixes(const mvcc::ReadView& view, size_t count);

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

}  // namespace mainstay::server
