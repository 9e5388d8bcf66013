#include "member/space/space_state.h"

#include <utility>

#include "base/common/keys.h"
#include "base/common/log.h"
#include "member/space/prefix_usage.h"

namespace mainstay::server {
namespace {

constexpr int64_t kQuotaToReserveRatio = 16;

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

bool HistoryFillsStore(int64_t quota_bytes, const mvcc::Usage& total) {
  return total.bytes() >= PercentOf(quota_bytes, kAlmostFullPercent) &&
         total.history_bytes >= quota_bytes - total.bytes();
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

int64_t SpaceState::reserve_bytes() const {
  return options_.manages_space() && supported() ? options_.quota_bytes() / kQuotaToReserveRatio
                                                 : 0;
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
