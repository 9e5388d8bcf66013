#include "member/space/space_gate.h"

#include <algorithm>
#include <utility>

#include "fmt/format.h"

#include "base/common/log.h"
#include "member/request/quota.h"
#include "member/space/prefix_usage.h"
#include "store/mvcc/key_record.h"

namespace mainstay::server {
namespace {

using Action = SpaceGate::Verdict::Action;

// An update that deletes a Kubernetes object adds only a timestamp, a finalizer or a few conditions.
constexpr int64_t kDeletionGrowthBytesMax = 4096;
// Leases do not count toward the quota. To bound their number in a full store, each takes this many
// bytes of the reserve.
constexpr int64_t kLeaseReserveBytes = 64;

// A renewal of a protected key, such as a Kubernetes lease, adds at most this many bytes to the key.
constexpr int64_t kRenewalGrowthBytesMax = 256;
// The encoding of PutRequest.ignore_value. A request without these bytes has no such put.
constexpr std::string_view kIgnoreValueBytes = "\x28\x01";
constexpr int64_t kHiddenBytesMin = 1024;

void CollectPuts(const mvcc::TxnRequest& txn, std::vector<mvcc::PutRequest>* out) {
  for (const std::vector<mvcc::Op>* branch : {&txn.success, &txn.failure}) {
    for (const mvcc::Op& op : *branch) {
      if (const auto* put = std::get_if<mvcc::PutRequest>(&op.request)) {
        out->push_back(*put);
      } else if (const auto* nested = std::get_if<std::unique_ptr<mvcc::TxnRequest>>(&op.request)) {
        CollectPuts(**nested, out);
      }
    }
  }
}

// Returns the puts in all branches of a request, because it is not known yet which branch will run.
// A malformed request has none.
std::vector<mvcc::PutRequest> PutsOf(RequestKind kind, std::string_view request) {
  std::vector<mvcc::PutRequest> puts;
  if (mvcc::PutRequest put; kind == RequestKind::kPut && mvcc::DecodePut(request, &put)) {
    puts.push_back(put);
  }
  if (mvcc::TxnRequest txn; kind == RequestKind::kTxn && mvcc::DecodeTxn(request, &txn)) {
    CollectPuts(txn, &puts);
  }
  return puts;
}

// Returns true if adding `growth` to `usage` would increase a quantity beyond its limit.
bool Exceeds(const PrefixQuota& quota, const mvcc::Usage& usage, const mvcc::Usage& growth) {
  const auto exceeds = [](int64_t limit, int64_t used, int64_t added) {
    return limit > 0 && added > 0 && used + added > limit;
  };
  return exceeds(quota.keys, usage.keys, growth.keys) ||
         exceeds(quota.bytes, usage.live_bytes, growth.live_bytes);
}

}  // namespace

SpaceGate::SpaceGate(Params params)
    : p_(std::move(params)),
      reserve_writes_(p_.metrics.AddCounter(
          "mainstay_reserve_writes_total",
          "Vital writes that this member accepted while the store was full.")),
      quota_refusals_(p_.metrics.AddCounter(
          "mainstay_prefix_quota_refusals_total",
          "Writes that this member refused because they exceeded a prefix quota.")),
      quota_warnings_(
          p_.metrics.AddCounter("mainstay_prefix_quota_warnings_total",
                                "Writes that exceeded a prefix quota in warn-only mode.")) {}

bool SpaceGate::IsProtectedKey(std::string_view key) const {
  return key.starts_with(kQuotaKeyPrefix) ||
         std::ranges::any_of(p_.options.protected_prefixes,
                             [key](const std::string& prefix) { return key.starts_with(prefix); });
}

bool SpaceGate::IsProtected(RequestKind kind, std::string_view request) const {
  const std::vector<mvcc::PutRequest> puts = PutsOf(kind, request);
  const auto is_protected = [this](const mvcc::PutRequest& put) { return IsProtectedKey(put.key); };
  return kind == RequestKind::kLeaseGrant ||
         (!puts.empty() && std::ranges::all_of(puts, is_protected));
}

std::vector<SpaceGate::Put> SpaceGate::EffectsOf(const Write& write,
                                                 const mvcc::ReadView& view) const {
  std::vector<Put> effects;
  const int64_t revision = view.revision() + 1;
  for (const mvcc::PutRequest& put : PutsOf(write.kind, write.request)) {
    const mvcc::Usage old = view.UsageOf({put.key, {}});
    // The key's creation revision and version are left at their smallest size. A put that keeps the
    // length of the value therefore never counts as growth.
    const size_t size = mvcc::EncodedSize({put.key, put.value, old.keys > 0 ? 1 : revision,
                                           old.keys > 0 ? 1 : revision, 1, put.lease});
    const int64_t bytes =
        put.ignore_value
            ? old.live_bytes
            : mvcc::LogicalBytes(mvcc::KeyVersion{.bytes = static_cast<uint32_t>(size)});
    const mvcc::Usage growth{1 - old.keys, bytes - old.live_bytes};
    const bool is_protected = IsProtectedKey(put.key);
    effects.push_back(
        {.key = put.key,
         .bytes = bytes,
         .growth = growth,
         .is_protected = is_protected,
         .renews = is_protected && old.keys > 0 && growth.live_bytes <= kRenewalGrowthBytesMax,
         .deletes_object = old.keys > 0 && growth.live_bytes <= kDeletionGrowthBytesMax &&
                           p_.options.key_schema->MayBeDeletionStep(put.value)});
  }
  // Several branches may put the same key, but only one of them runs. Keep the largest put.
  std::ranges::sort(effects, {}, [](const Put& put) { return std::pair(put.key, -put.bytes); });
  const auto repeated = std::ranges::unique(effects, {}, &Put::key);
  effects.erase(repeated.begin(), repeated.end());
  return effects;
}

bool SpaceGate::NeedsCheck(const Write& write) const {
  if (p_.alarms.on_reserve() || p_.space.enforces_quotas() || !growth_in_flight_.empty() ||
      pacer_.busy()) {
    return true;
  }
  return p_.space.reserve_bytes() > 0 &&
         (write.request.find(kIgnoreValueBytes) != std::string_view::npos ||
          RequestOverQuota(PercentOf(p_.options.quota_bytes(), kAlmostFullPercent),
                           p_.shared.store_used_bytes.load() + write.bytes_in_flight,
                           static_cast<uint32_t>(write.kind), write.request));
}

SpaceGate::Verdict SpaceGate::Decide(Write write, MonoTime now) {
  if (!NeedsCheck(write)) {
    return {};
  }
  const mvcc::ReadView view = p_.store.View();
  const std::vector<Put> puts = EffectsOf(write, view);
  if (puts.empty() && write.kind != RequestKind::kLeaseGrant) {
    return {};
  }
  int64_t bytes = 0;
  for (const Put& put : puts) {
    bytes += put.bytes;
  }
  // A put with ignore_value writes far more than the size of its request. Track the difference under
  // the empty prefix, which no quota can have.
  Growth growth;
  if (const int64_t hidden = bytes - std::ssize(write.request); hidden > kHiddenBytesMin) {
    growth[""].live_bytes = hidden;
  }
  if (const auto hidden = growth_in_flight_.find(""); hidden != growth_in_flight_.end()) {
    write.bytes_in_flight += hidden->second.live_bytes;
  }
  const bool on_reserve = p_.alarms.on_reserve();
  Verdict verdict = CheckPrefixQuotas(puts, view, now, &growth);
  if (verdict.action == Action::kPass) {
    verdict = CheckStore(write, puts, bytes, view);
  }
  if (verdict.action == Action::kPass && p_.space.reserve_bytes() > 0) {
    mvcc::Usage expected = view.UsageOfPrefix("");
    expected.history_bytes += write.bytes_in_flight;
    verdict = Pace(puts, bytes, expected, now);
  }
  if (verdict.action != Action::kPass) {
    return verdict;
  }
  reserve_writes_.Add(on_reserve ? 1 : 0);
  if (!growth.empty()) {
    for (const auto& [prefix, added] : growth) {
      growth_in_flight_[prefix] += added;
    }
    growth_by_write_.emplace_back(write.sequence, std::move(growth));
  }
  return {};
}

// The more vital a write is, the more of the reserve it may use. So no kind of write can lock out a
// more vital kind.
int64_t SpaceGate::ReserveFor(const std::vector<Put>& puts) const {
  const int64_t reserve = p_.space.reserve_bytes();
  if (std::ranges::all_of(puts, &Put::renews)) {
    return reserve;  // This includes lease grants, which have no puts.
  }
  if (std::ranges::all_of(puts, &Put::is_protected)) {
    return reserve / 4 * 3;
  }
  const auto vital = [](const Put& put) { return put.is_protected || put.deletes_object; };
  return std::ranges::all_of(puts, vital) ? reserve / 2 : 0;
}

// Deletes are never refused, and the tombstones of a mass delete can exceed the whole reserve. Renewals
// must outlast that, so they are also allowed while their own history is small.
bool SpaceGate::RenewalsHaveLittleHistory(const mvcc::ReadView& view, int64_t added) const {
  int64_t history = added + view.UsageOfPrefix(kQuotaKeyPrefix).history_bytes;
  for (const std::string& prefix : p_.options.protected_prefixes) {
    history += view.UsageOfPrefix(prefix).history_bytes;
  }
  return history < p_.space.reserve_bytes() / 4;
}

SpaceGate::Verdict SpaceGate::CheckStore(const Write& write,
                                         const std::vector<Put>& puts,
                                         int64_t bytes,
                                         const mvcc::ReadView& view) {
  const int64_t excess_max = ReserveFor(puts);
  if (p_.alarms.on_reserve() && excess_max == 0) {
    return {.action = Action::kRefuse, .error = Error::kNoSpace};
  }
  if (p_.space.reserve_bytes() == 0) {
    return {};  // Proposer has already checked the quota as etcd does.
  }
  const int64_t cost = std::max(
      bytes, static_cast<int64_t>(RequestCost(static_cast<uint32_t>(write.kind), write.request)));
  int64_t excess = view.UsageOfPrefix("").bytes() + cost - p_.options.quota_bytes();
  const bool fits_quota = excess < 0;
  if (write.kind == RequestKind::kLeaseGrant && (!fits_quota || p_.alarms.on_reserve())) {
    excess =
        std::max<int64_t>(excess, 0) + kLeaseReserveBytes * static_cast<int64_t>(p_.lessor.size());
  }
  if (excess < excess_max && excess + write.bytes_in_flight >= excess_max) {
    return {.action = Action::kWait, .queue = fmt::format("store {}", excess_max)};
  }
  if (!fits_quota) {
    p_.raise_no_space();
  }
  const bool renews = !puts.empty() && std::ranges::all_of(puts, &Put::renews);
  return excess < excess_max ||
                 (renews && RenewalsHaveLittleHistory(view, cost + write.bytes_in_flight))
             ? Verdict()
             : Verdict{.action = Action::kRefuse, .error = Error::kNoSpace};
}

SpaceGate::Verdict SpaceGate::CheckPrefixQuotas(const std::vector<Put>& puts,
                                                const mvcc::ReadView& view,
                                                MonoTime now,
                                                Growth* growth) {
  if (!p_.space.enforces_quotas()) {
    return {};
  }
  const std::shared_ptr<const PrefixQuotas> quotas = p_.space.quotas();
  Verdict verdict;
  for (const PrefixQuota& quota : *quotas) {
    Growth added;
    for (const Put& put : puts) {
      const std::optional<std::string_view> prefix = quota.Match(put.key);
      // A quota must not stop a deletion, the renewal of a protected key, or a change to the quotas.
      const bool exempt = put.deletes_object || put.renews || put.key.starts_with(kQuotaKeyPrefix);
      if (prefix && !exempt && !IsOverridden(*quotas, quota, *prefix)) {
        added[std::string(*prefix)] += put.growth;
      }
    }
    for (auto& [prefix, change] : added) {
      change.live_bytes = std::max<int64_t>(change.live_bytes, 0);
      if (change == mvcc::Usage()) {
        continue;
      }
      mvcc::Usage usage = view.UsageOfPrefix(prefix);
      if (Exceeds(quota, usage, change)) {
        ReportExceeded(quota, prefix, usage, now);
      }
      if (quota.warn_only) {
        continue;
      }
      if (Exceeds(quota, usage, change)) {
        return {.action = Action::kRefuse,
                .error = Error::kPrefixQuota,
                .detail = fmt::format(
                    "the prefix {} holds {} keys and {} bytes, and its quota is {}",
                    PrintablePrefix(prefix), usage.keys, usage.live_bytes, quota.pattern)};
      }
      if (const auto pending = growth_in_flight_.find(prefix); pending != growth_in_flight_.end()) {
        usage += pending->second;
      }
      if (Exceeds(quota, usage, change)) {
        verdict = {.action = Action::kWait, .queue = "quota " + prefix};
      }
      (*growth)[prefix] = change;
    }
  }
  return verdict;
}

void SpaceGate::ReportExceeded(const PrefixQuota& quota,
                               std::string_view prefix,
                               const mvcc::Usage& usage,
                               MonoTime now) {
  (quota.warn_only ? quota_warnings_ : quota_refusals_).Add();
  if (!quota_lines_.Allow(now)) {
    return;
  }
  MS_LOG(kWarn, "a write exceeds a prefix quota; delete keys under the prefix or raise the quota")
      .Str("prefix", PrintablePrefix(prefix))
      .Str("quota", quota.pattern)
      .Bool("refused", !quota.warn_only)
      .Num("keys", usage.keys)
      .Num("keys-limit", quota.keys)
      .Num("live-bytes", usage.live_bytes)
      .Num("bytes-limit", quota.bytes);
}

SpaceGate::Verdict SpaceGate::Pace(const std::vector<Put>& puts,
                                   int64_t bytes,
                                   const mvcc::Usage& expected,
                                   MonoTime now) {
  const auto largest = std::ranges::max_element(puts, {}, &Put::bytes);
  if (largest == puts.end() || !p_.options.emergency_compaction) {
    return {};
  }
  // Each renewed key is paced on its own, so that one runaway lease does not delay the others.
  const std::optional<std::string> name =
      pacer_.Charge(largest->key, largest->renews, bytes, expected, now);
  return name ? Verdict{.action = Action::kWait, .queue = "pace " + *name} : Verdict();
}

void SpaceGate::OnFinished(uint64_t sequence) {
  for (; !growth_by_write_.empty() && growth_by_write_.front().first <= sequence;
       growth_by_write_.pop_front()) {
    for (const auto& [prefix, added] : growth_by_write_.front().second) {
      const auto pending = growth_in_flight_.find(prefix);
      pending->second = pending->second - added;
      if (pending->second == mvcc::Usage()) {
        growth_in_flight_.erase(pending);
      }
    }
  }
}

}  // namespace mainstay::server
