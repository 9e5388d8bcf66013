#include "member/space/prefix_quota.h"

#include <algorithm>

#include "fmt/format.h"

#include "base/common/utf8.h"

namespace mainstay::member {
namespace {

// Together with kQuotasMax, this bounds the size of the quota table, which is exempt from
// --max-request-bytes.
constexpr size_t kPatternBytesMax = 1024;

}  // namespace

std::optional<std::string_view> MatchKeyPattern(std::string_view pattern, std::string_view key) {
  size_t matched = 0;
  for (const char c : pattern) {
    if (c == '*') {
      matched = std::min(key.find('/', matched), key.size());
    } else if (matched < key.size() && key[matched] == c) {
      ++matched;
    } else {
      return std::nullopt;
    }
  }
  return key.substr(0, matched);
}

bool HasValidWildcards(std::string_view pattern) {
  for (size_t i = 0; i < pattern.size(); ++i) {
    if (pattern[i] == '*' &&
        ((i > 0 && pattern[i - 1] != '/') || !pattern.substr(i + 1).starts_with('/'))) {
      return false;
    }
  }
  return true;
}

double PrefixQuota::Fullness(const mvcc::Usage& usage) const {
  const auto fraction = [](int64_t used, int64_t limit) {
    return limit > 0 ? static_cast<double>(used) / static_cast<double>(limit) : 0;
  };
  return std::max(fraction(usage.live_bytes, bytes), fraction(usage.keys, keys));
}

Status CheckQuota(const PrefixQuota& quota) {
  const std::string_view pattern = quota.pattern;
  // The pattern is stored in JSON, which can hold only UTF-8.
  if (pattern.empty() || pattern.size() > kPatternBytesMax || !ValidUtf8(pattern)) {
    return InvalidArgument(
        fmt::format("a quota's pattern must be 1 to {} bytes of UTF-8", kPatternBytesMax));
  }
  if (!HasValidWildcards(pattern)) {
    return InvalidArgument(
        "a * in a quota's pattern must be a whole path component that ends with a slash, as in "
        "/tenants/*/");
  }
  // 0 means "no limit". A quota with two zeros would look like a ban, and allow everything.
  if (quota.bytes < 0 || quota.keys < 0 || (quota.bytes == 0 && quota.keys == 0)) {
    return InvalidArgument("a quota needs a positive limit on bytes, on keys, or on both");
  }
  return absl::OkStatus();
}

bool IsOverridden(const PrefixQuotas& all, const PrefixQuota& quota, std::string_view prefix) {
  const auto wildcards = std::ranges::count(quota.pattern, '*');
  // No pattern can have fewer than 0 wildcards, so the first test only saves the search.
  return wildcards > 0 && std::ranges::any_of(all, [&](const PrefixQuota& other) {
           return other.Match(prefix) == prefix &&
                  std::ranges::count(other.pattern, '*') < wildcards;
         });
}

}  // namespace mainstay::member
