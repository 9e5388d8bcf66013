#include "member/space/space_state.h"

#include <algorithm>
#include <utility>

#include "base/common/keys.h"
#include "base/common/log.h"
#include "member/space/prefix_usage.h"

namespace mainstay::server {
namespace {

constexpr int64_t kLimitToReserveRatio = 16;
constexpr int64_t kReserveBytesMax = 512 << 20;
constexpr int64_t kLimitToSideBudgetRatio = 8;

StatusOr<PrefixQuotas> ReadQuotas(const mvcc::ReadView& view) {
  const std::string end = RangeEndOfPrefix(kQuotaKeyPrefix);
  MS_ASSIGN_OR_RETURN(const ErrorOr<mvcc::RangeResult> result,
                      view.Range({.key = kQuotaKeyPrefix, .range_end = end, .limit = kQuotasMax}));
  if (result->more) {
    MS_LOG(kWarn, "ignoring some prefix quotas because there are too many; delete some quotas")
        .Num("quotas", result->count)
        .Unsigned("limit", kQuotasMax);
  }
  PrefixQuotas quotas;
  for (const Buffer& kv : result->kvs) {
    mvcc::Record record;
    if (!mvcc::DecodeRecord(kv.view(), &record)) {
      return DataLoss("a key-value does not decode");
    }
    if (StatusOr<PrefixQuota> quota = DecodeQuota(record.key, record.value); quota.ok()) {
      quotas.push_back(*std::move(quota));
    } else {
      MS_LOG(kWarn, "ignoring a malformed prefix quota; delete its key")
          .Str("key", PrintablePrefix(record.key))
          .Error(Message(quota.status()));
    }
  }
  return quotas;
}

}  // namespace

Fill SpaceState::fill() const {
  return {.bytes = shared_.store_used_bytes.load() + lease_bytes_.load() + auth_bytes_.load(),
          .limit = std::min({quota_raises_alarm() ? kNoLimit : options_.quota_bytes(),
                             shared_.disk_limit_bytes.load(), quorum_disk_limit_.load()})};
}

int64_t SpaceState::reserve_bytes() const {
  return std::min(std::max(fill().limit, options_.managed_quota_bytes_min) / kLimitToReserveRatio,
                  kReserveBytesMax);
}

int64_t SpaceState::side_budget_bytes() const {
  return std::max(fill().limit, options_.managed_quota_bytes_min) / kLimitToSideBudgetRatio;
}

void SpaceState::SetSideBytes(size_t leases, int64_t auth_bytes) {
  lease_bytes_.store(kLeaseBytes * static_cast<int64_t>(leases));
  auth_bytes_.store(auth_bytes);
}

CompactionPolicy SpaceState::compaction_policy() const {
  MutexLock lock(mu_);
  return policy_;
}

void SpaceState::SetCompactionPolicy(CompactionPolicy policy) {
  MutexLock lock(mu_);
  policy_ = std::move(policy);
}

bool SpaceState::MayCompactAt(int64_t revision) const {
  MutexLock lock(mu_);
  return policy_.objection.empty() && revision != useless_at_;
}

void SpaceState::OnCompactionUseless(int64_t revision) {
  MutexLock lock(mu_);
  useless_at_ = revision;
}

void SpaceState::AddDemand(SpaceDemand demand) {
  MutexLock lock(mu_);
  demand_.free_bytes = std::max(demand_.free_bytes, demand.free_bytes);
  // The oldest revision goes first, because a newer one may still be within the retention.
  if (demand.revision > 0 && (demand_.revision == 0 || demand.revision < demand_.revision)) {
    demand_.revision = demand.revision;
  }
}

SpaceDemand SpaceState::TakeDemand() {
  MutexLock lock(mu_);
  return std::exchange(demand_, {});
}

std::vector<MemberId> SpaceState::unsupported_members() const {
  MutexLock lock(mu_);
  return unsupported_;
}

void SpaceState::SetUnsupportedMembers(std::vector<MemberId> members) {
  MutexLock lock(mu_);
  supported_.store(members.empty());
  unsupported_ = std::move(members);
}

std::shared_ptr<const PrefixQuotas> SpaceState::quotas() const {
  MutexLock lock(mu_);
  return quotas_;
}

void SpaceState::LoadQuotas(const mvcc::ReadView& view) {
  StatusOr<PrefixQuotas> read = ReadQuotas(view);
  if (!read.ok()) {
    if (std::exchange(loaded_, std::nullopt)) {
      MS_LOG(kError, "failed to read the prefix quotas; trying again after the next write")
          .Error(Message(read.status()));
    }
    return;
  }
  loaded_ = view.UsageOfPrefix(kQuotaKeyPrefix);
  MutexLock lock(mu_);
  has_quotas_.store(!read->empty());
  quotas_ = std::make_shared<PrefixQuotas>(*std::move(read));
}

void SpaceState::UpdateQuotas(const mvcc::ReadView& view) {
  // Most stores have no quotas, and one search is cheaper than measuring the prefix.
  const bool any = view.FirstKeyFrom(kQuotaKeyPrefix).value_or("").starts_with(kQuotaKeyPrefix);
  if (loaded_ != (any ? view.UsageOfPrefix(kQuotaKeyPrefix) : mvcc::Usage())) {
    LoadQuotas(view);
  }
}

}  // namespace mainstay::server
