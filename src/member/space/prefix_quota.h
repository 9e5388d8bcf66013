// A prefix quota limits the live bytes and the number of keys under a key prefix.
// quota_table.h describes how the quotas are stored.
//
// Threads     All functions are thread-safe.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/common/status.h"
#include "store/mvcc/usage.h"

namespace mainstay::member {

// Every put is matched against all quotas, and every change carries all of them in one Raft entry.
// This limit bounds both costs.
inline constexpr size_t kQuotasMax = 256;

// A key pattern is a prefix in which "*" stands for any one path component, as in "/registry/*/".
// Returns the prefix of `key` that `pattern` matches, or nullopt. The result points into `key`.
std::optional<std::string_view> MatchKeyPattern(std::string_view pattern, std::string_view key);
// Returns true if every "*" in `pattern` is a whole path component that ends with a slash. Only
// then does a pattern divide the keys into prefixes that do not overlap. "/a/*" would match both
// "/a/b" and "/a/bc", and the first would count the keys of the second.
bool HasValidWildcards(std::string_view pattern);

struct PrefixQuota {
  std::string pattern;     // A key pattern. Each matching prefix has its own limits.
  int64_t bytes = 0;       // The limit on live bytes, or 0 for no limit.
  int64_t keys = 0;        // The limit on the number of keys, or 0 for no limit.
  bool warn_only = false;  // A write beyond a limit is logged and counted, but not refused.

  std::optional<std::string_view> Match(std::string_view key) const {
    return MatchKeyPattern(pattern, key);
  }
  // Returns the fraction of the nearer limit that `usage` has reached. 1 means full.
  double Fullness(const mvcc::Usage& usage) const;
};
using PrefixQuotas = std::vector<PrefixQuota>;

// Returns InvalidArgument, with the reason, unless the pattern is well formed and the quota has at
// least one positive limit.
Status CheckQuota(const PrefixQuota& quota);

// Returns true if another quota replaces `quota` for `prefix`. That is the case if its pattern
// matches exactly the same prefix with fewer wildcards, as "/registry/pods/" does for
// "/registry/*/". Otherwise no single prefix could be given more than the general limit.
bool IsOverridden(const PrefixQuotas& all, const PrefixQuota& quota, std::string_view prefix);

}  // namespace mainstay::member
