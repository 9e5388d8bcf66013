// quota_checker.h explains the unfinished writes, and states the invariants I1 and I2.
#include "member/admission/quota_checker.h"

#include <algorithm>
#include <utility>

#include "absl/hash/hash.h"
#include "fmt/format.h"

#include "base/common/log.h"
#include "member/space/prefix_usage.h"

namespace mainstay::member {
namespace {

// Bounds the memory of `unfinished_`, which transactions with many puts could otherwise exhaust. A
// write with one put is exempt, because the write queue already limits the number of writes.
constexpr size_t kUnfinishedKeysMax = 1 << 18;
// Near a quota, each unfinished key of the prefix costs a lookup under the lock. Beyond this many
// keys, the write is refused as overload, so that it does not hold up the other event loops.
constexpr size_t kCountedKeysMax = 4096;
// Bounds the memory of `oversized_`, because clients choose the prefixes that a wildcard matches.
// The allowance of any further prefix starts at its quota.
constexpr size_t kOversizedPrefixesMax = 1 << 16;
// The allowance of I2 is a sixteenth of the limit, and at least 64 KiB so that it is of use under a
// small quota. A larger one would let more objects terminate at once, but would weaken the quota.
constexpr int64_t kLimitToAllowanceRatio = 16;
constexpr int64_t kAllowanceBytesMin = 64 << 10;

// Returns what a put of `bytes` to `key` adds to the live data. A smaller value earns no credit,
// because the put may never run.
mvcc::Usage GrowthOf(std::string_view key, int64_t bytes, const mvcc::ReadView& view) {
  const mvcc::Usage old = view.UsageOf({key, {}});
  return {1 - old.keys, std::max<int64_t>(bytes - old.live_bytes, 0)};
}

}  // namespace

QuotaChecker::QuotaChecker(MetricRegistry& metrics, const mvcc::Store& store)
    : store_(store),
      refusals_(metrics.AddCounter(
          "mainstay_prefix_quota_refusals_total",
          "Writes that this member refused because they exceeded a prefix quota.")),
      warnings_(metrics.AddCounter("mainstay_prefix_quota_warnings_total",
                                   "Writes that exceeded a prefix quota in warn-only mode.")) {}

std::vector<QuotaChecker::Share> QuotaChecker::SharesOf(const PrefixQuotas& quotas,
                                                        std::span<const PutEffect> puts) {
  std::vector<Share> shares;
  for (const PrefixQuota& quota : quotas) {
    const auto literal = std::string_view(quota.pattern).substr(0, quota.pattern.find('*'));
    auto put = std::ranges::lower_bound(puts, literal, {}, &PutEffect::key);
    while (put != puts.end() && put->key.starts_with(literal)) {
      const auto first = put++;
      if (const std::optional<std::string_view> prefix = quota.Match(first->key)) {
        put = std::find_if_not(
            put, puts.end(), [&](const PutEffect& next) { return next.key.starts_with(*prefix); });
        shares.push_back({&quota, *prefix, {first, put}});
      }
    }
  }
  // Of the quotas for one prefix, those with the fewest wildcards apply. Otherwise
  // "/registry/pods/" could not be given more than a general quota for "/registry/*/".
  const auto rank = [](const Share& share) {
    return std::pair(share.prefix, std::ranges::count(share.quota->pattern, '*'));
  };
  std::ranges::stable_sort(shares, {}, rank);
  std::vector<Share> applying;
  for (const Share& share : shares) {
    if (applying.empty() || applying.back().prefix != share.prefix ||
        rank(applying.back()) == rank(share)) {
      applying.push_back(share);
    }
  }
  return applying;
}

Admission QuotaChecker::Check(const std::shared_ptr<const PrefixQuotas>& quotas,
                              std::span<const PutEffect> puts,
                              MonoTime now) {
  const std::vector<Share> shares = SharesOf(*quotas, puts);
  if (shares.empty()) {
    return {};
  }
  MutexLock lock(mu_);
  if (std::exchange(quotas_, quotas) != quotas) {
    // The recorded sizes were found above the old quotas, and say nothing about the new ones.
    oversized_.clear();
  }
  // The view must be taken second. A write that finished between the two steps would otherwise be
  // neither in the view nor in `unfinished_`, which would break I1.
  ForgetFinished();
  const mvcc::ReadView view = store_.View();
  std::vector<const PutEffect*> limited;
  for (const Share& share : shares) {
    if (Admission refusal = CheckShare(share, view, now); refusal.error != Error::kOk) {
      return refusal;
    }
    for (const PutEffect& put : share.puts) {
      // A put under nested quotas is in several shares, but is held only once. The shares come in
      // key order, so a put is new if it lies after the last one that was taken. A quota that only
      // warns ignores the unfinished writes, so its puts need not be held.
      if (!share.quota->warn_only && (limited.empty() || limited.back() < &put)) {
        limited.push_back(&put);
      }
    }
  }
  if (limited.size() > 1 && unfinished_.size() >= kUnfinishedKeysMax) {
    return {Error::kTooManyRequests};
  }
  return {.hold = Hold(limited)};
}

Admission QuotaChecker::CheckShare(const Share& share, const mvcc::ReadView& view, MonoTime now) {
  mvcc::Usage growth;
  // A write gets the allowance only if all of its puts are renewals or deletion steps.
  // VitalKind::kProtected is any other put to a protected key, such as one that is too large to be
  // a renewal. Such puts and new keys get no allowance, or a flood of protected keys would use it
  // up.
  bool gets_allowance = true;
  for (const PutEffect& put : share.puts) {
    growth += GrowthOf(put.key, put.bytes, view);
    const bool renews_or_deletes = !put.creates && put.vital && put.vital != VitalKind::kProtected;
    gets_allowance = gets_allowance && renews_or_deletes;
  }
  const PrefixQuota& quota = *share.quota;
  const mvcc::Usage usage = view.UsageOfPrefix(share.prefix);
  // A limit of 0 means no limit, and an allowance would turn it into one. The limit on keys needs
  // no allowance, because these puts create none.
  const int64_t bytes_max =
      gets_allowance && quota.bytes > 0 ? BytesWithAllowance(share, usage.live_bytes) : quota.bytes;
  const auto exceeds_with = [&](const mvcc::Usage& others) {
    // A write that adds nothing always passes, so the keys of an oversized prefix can be updated.
    const auto exceeds = [](int64_t limit, int64_t used, int64_t added) {
      return limit > 0 && added > 0 && used + added > limit;
    };
    return exceeds(quota.keys, usage.keys + others.keys, growth.keys) ||
           exceeds(bytes_max, usage.live_bytes + others.live_bytes, growth.live_bytes);
  };
  // The write may fit by itself, but not together with the unfinished writes (I1). First assume
  // that all of them add to this prefix, which needs no lookup. Count them exactly only if the
  // write does not fit then. A quota that only warns need not be exact.
  if (!exceeds_with({})) {
    if (quota.warn_only || !exceeds_with({std::ssize(unfinished_), unfinished_bytes_})) {
      return {};
    }
    const std::optional<mvcc::Usage> others = UnfinishedGrowth(share, view);
    if (!others || !exceeds_with(*others)) {
      return {others ? Error::kOk : Error::kTooManyRequests};
    }
  }
  (quota.warn_only ? warnings_ : refusals_).Add();
  if (lines_.Allow(now)) {
    MS_LOG(kWarn, "a write exceeds a prefix quota; delete keys under the prefix or raise the quota")
        .Str("prefix", PrintablePrefix(share.prefix))
        .Str("quota", quota.pattern)
        .Bool("refused", !quota.warn_only)
        .Num("keys", usage.keys)
        .Num("keys-limit", quota.keys)
        .Num("live-bytes", usage.live_bytes)
        .Num("bytes-limit", quota.bytes);
  }
  if (quota.warn_only) {
    return {};
  }
  return {Error::kPrefixQuota,
          fmt::format("the prefix {} holds {} keys and {} bytes, and its quota is {}",
                      PrintablePrefix(share.prefix), usage.keys, usage.live_bytes, quota.pattern)};
}

std::optional<mvcc::Usage> QuotaChecker::UnfinishedGrowth(const Share& share,
                                                          const mvcc::ReadView& view) const {
  mvcc::Usage growth;
  size_t counted = 0;
  for (auto at = unfinished_.lower_bound(share.prefix);
       at != unfinished_.end() && at->first.starts_with(share.prefix); ++at) {
    if (++counted > kCountedKeysMax) {
      return std::nullopt;
    }
    const std::string_view key = at->first;
    growth += GrowthOf(key, at->second.bytes, view);
    // Two puts to one key need only as much as the larger one.
    if (const auto own = std::ranges::lower_bound(share.puts, key, {}, &PutEffect::key);
        own != share.puts.end() && own->key == key) {
      growth = growth - GrowthOf(key, std::min(own->bytes, at->second.bytes), view);
    }
  }
  return growth;
}

// A quota is often set after a flood, far below the size of its prefix. An allowance above the
// quota would then admit nothing, and the objects could not be deleted. So it starts at the lowest
// size that the prefix has had since. Starting at the current size would renew it with every write.
int64_t QuotaChecker::BytesWithAllowance(const Share& share, int64_t live_bytes) {
  const auto allowance = [](int64_t bytes) {
    // The second term keeps the sum from overflowing under a huge quota.
    return std::min(std::max(bytes / kLimitToAllowanceRatio, kAllowanceBytesMin),
                    INT64_MAX - bytes);
  };
  int64_t base = share.quota->bytes;
  const size_t id = absl::HashOf(share.prefix);
  if (live_bytes <= base) {
    // The prefix is back within its quota, so the allowance starts at the quota again.
    oversized_.erase(id);
  } else if (oversized_.size() < kOversizedPrefixesMax || oversized_.contains(id)) {
    int64_t& lowest = oversized_.try_emplace(id, live_bytes).first->second;
    base = lowest = std::min(lowest, live_bytes);
  }
  return base + allowance(base);
}

std::shared_ptr<const void> QuotaChecker::Hold(const std::vector<const PutEffect*>& puts) {
  struct Holder {
    ~Holder() { finished->Push(std::move(keys)); }
    std::shared_ptr<BoundedQueue<HeldKeys>> finished;
    HeldKeys keys;
  };
  auto holder = std::make_shared<Holder>();
  holder->finished = finished_;
  for (const PutEffect* put : puts) {
    const auto at = unfinished_.try_emplace(std::string(put->key)).first;
    const int64_t added = std::max<int64_t>(put->bytes - at->second.bytes, 0);
    at->second = {at->second.bytes + added, at->second.puts + 1};
    unfinished_bytes_ += added;
    holder->keys.push_back(at);
  }
  return holder;
}

void QuotaChecker::ForgetFinished() {
  std::vector<HeldKeys> writes;
  finished_->PopAll(&writes);
  for (const HeldKeys& keys : writes) {
    for (const auto& at : keys) {
      if (--at->second.puts == 0) {
        unfinished_bytes_ -= at->second.bytes;
        unfinished_.erase(at);
      }
    }
  }
}

}  // namespace mainstay::member
