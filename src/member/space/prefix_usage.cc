#include "member/space/prefix_usage.h"

#include <algorithm>
#include <utility>

#include "fmt/format.h"

#include "base/common/keys.h"

namespace mainstay::server {
namespace {

constexpr size_t kPrintableBytesMax = 256;
constexpr int64_t kByteOffsetSamples = 128;
constexpr size_t kFullestMax = 20;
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

// Returns the shortest prefix of `key` that rules out a match of `quota` for all keys under it, or
// an empty string if there is none. REQUIRES: `quota` does not match `key`.
std::string_view MismatchedDirectory(const PrefixQuota& quota, std::string_view key) {
  // A key with enough directories fails to match because of those directories.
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
    if (prefix && !IsOverridden(all, quota, *prefix)) {
      if (const mvcc::Usage usage = view.UsageOfPrefix(*prefix); usage.keys > 0) {
        Rank({std::string(*prefix), usage}, &out);
      }
    }
    // A skipped prefix contains a slash, so it always has a proper range end.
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

std::vector<PrefixUsage> LargestPrefixes(const mvcc::ReadView& view, size_t count) {
  const int64_t total = view.UsageOfPrefix("").bytes();
  std::vector<PrefixUsage> out;
  for (int64_t sample = 0; sample < kByteOffsetSamples && total > 0; ++sample) {
    const std::string_view key =
        view.KeyAtByteOffset(total * sample / kByteOffsetSamples).value_or("");
    const std::string_view group = KeyGroupOf(key);
    const std::string_view name = group.empty() ? key : group;
    if (std::ranges::find(out, name, &PrefixUsage::prefix) == out.end()) {
      out.push_back(
          {std::string(name), group.empty() ? view.UsageOf({key, {}}) : view.UsageOfPrefix(group)});
    }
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

}  // namespace mainstay::server
