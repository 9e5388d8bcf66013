#include "member/admission/write_examiner.h"

#include <algorithm>
#include <memory>
#include <utility>

#include "absl/container/inlined_vector.h"

#include "base/common/coding.h"
#include "member/space/tombstone_size.h"
#include "store/mvcc/key_record.h"

namespace mainstay::member {
namespace {

// A Kubernetes Lease has less than 1 KiB, or a little more if it is encrypted.
constexpr int64_t kRenewalBytesMax = 4096;
// An update that deletes a Kubernetes object adds only a timestamp, a finalizer or a few conditions.
constexpr int64_t kDeletionGrowthBytesMax = 4096;

// Each scan of RocksDB holds a whole key for each of hundreds of table files. So a key may take only this
// fraction of the index budget, but at least kKeyBytesMin.
constexpr int64_t kIndexBudgetToKeyRatio = 1024, kKeyBytesMin = 32 << 10;

constexpr uint64_t kShortLeaseSeconds = 60;

uint64_t TtlOf(std::string_view grant) {
  constexpr uint32_t kTtlField = 1;
  WireReader reader(grant);
  return reader.Next() && reader.field() == kTtlField ? reader.varint() : 0;
}

using PutList = absl::InlinedVector<mvcc::PutRequest, 2>;

// Returns the puts in all branches of a request, because it is not known yet which branch will run.
// A malformed request has none.
PutList PutsOf(RequestKind kind, std::string_view request) {
  PutList puts;
  if (mvcc::PutRequest put; kind == RequestKind::kPut && mvcc::DecodePut(request, &put)) {
    puts.push_back(put);
  }
  if (mvcc::TxnRequest txn; kind == RequestKind::kTxn && mvcc::DecodeTxn(request, &txn)) {
    mvcc::ForEachOp<mvcc::PutRequest>(
        txn, [&puts](const mvcc::PutRequest& put) { puts.push_back(put); });
  }
  return puts;
}

// Returns the effect of `put` on a key whose current version is `old`. An update keeps the old
// version's numbers, so that only a longer value counts as growth.
PutEffect EffectOf(const mvcc::PutRequest& put,
                   const std::optional<mvcc::KeyVersion>& old,
                   int64_t revision) {
  mvcc::KeyVersion next = old.value_or(mvcc::KeyVersion{revision, revision, 1, put.lease.value()});
  if (!put.ignore_value || !old) {
    next.bytes = static_cast<uint32_t>(mvcc::EncodedSize(
        {put.key, put.value, next.create, next.mod, next.version, LeaseId(next.lease)}));
  }
  const int64_t bytes = mvcc::LogicalBytes(next);
  return {.key = put.key,
          .bytes = bytes,
          .growth = std::max<int64_t>(bytes - (old ? mvcc::LogicalBytes(*old) : 0), 0),
          .creates = !old};
}

}  // namespace

Admission WriteExaminer::Examine(RequestKind kind,
                                 std::string_view request,
                                 std::string_view user,
                                 MonoTime now,
                                 SpaceClaim* claim) {
  if (space_.disk().short_of_space()) {
    if (mvcc::DeleteRangeRequest range;
        kind == RequestKind::kDeleteRange && mvcc::DecodeDeleteRange(request, &range)) {
      claim->tombstone_bytes = TombstoneBytes(store_.View().UsageOf({range.key, range.range_end}));
    } else if (mvcc::TxnRequest txn; kind == RequestKind::kTxn && mvcc::DecodeTxn(request, &txn)) {
      claim->tombstone_bytes = TombstoneBytes(store_, txn);
    }
  }
  switch (kind) {
    case RequestKind::kPut:
    case RequestKind::kTxn:
      return ExaminePuts(kind, request, now, claim);
    case RequestKind::kLeaseGrant:
      claim->goes_first = true;
      return CheckLeaseBudget(user, request);
    case RequestKind::kAuthUserAdd:
    case RequestKind::kAuthUserChangePassword:
    case RequestKind::kAuthUserGrantRole:
    case RequestKind::kAuthRoleAdd:
    case RequestKind::kAuthRoleGrantPermission:
      return CheckAuthBudget();
    default:
      return {};
  }
}

// Any user may grant leases. Those who cannot attach a key to one get only half of the budget, so
// that they can neither fill the store nor take the leases of others away. The last quarter is for
// root and for short leases, such as the API servers' own. Half of that is only for root.
Admission WriteExaminer::CheckLeaseBudget(std::string_view user, std::string_view grant) const {
  int64_t budget = space_.leases_max();
  if (users_.enabled()) {
    const std::shared_ptr<const auth::View> users = users_.view();
    const auth::Account* const account = users->Find(user);
    if (account == nullptr || (!account->is_root && account->write.empty())) {
      if (space_.fill().almost_full()) {
        return {Error::kNoSpace,
                "the store is almost full, so only users who may write keys get leases"};
      }
      budget /= 2;
    } else if (!account->is_root) {
      budget -= budget / (TtlOf(grant) > kShortLeaseSeconds ? 4 : 8);
    }
  }
  return space_.sizes().leases + grants_.use_count() <= budget
             ? Admission{.hold = grants_}
             : Admission{Error::kNoSpace, "there are too many leases; revoke some of them"};
}

Admission WriteExaminer::CheckAuthBudget() const {
  return users_.stored_bytes() < space_.side_budget_bytes()
             ? Admission()
             : Admission{Error::kNoSpace, "the users and roles are too large; delete some of them"};
}

Protection WriteExaminer::ProtectionOf(const mvcc::PutRequest& put) const {
  const Protection known = options_.key_schema->ProtectionOf(put.key, put.value);
  const auto matches = [&](const std::string& pattern) {
    // A pattern such as "/registry/leases/" must not make the Leases of every namespace critical.
    const std::optional<std::string_view> prefix = MatchKeyPattern(pattern, put.key);
    return prefix && (known == Protection::kNone || prefix->size() > put.key.rfind('/'));
  };
  return std::ranges::any_of(options_.protected_prefixes, matches) ? Protection::kCritical : known;
}

std::optional<VitalKind> WriteExaminer::VitalKindOf(const mvcc::PutRequest& put,
                                                    const PutEffect& effect) const {
  const Protection protection = ProtectionOf(put);
  const bool updates = !effect.creates && !put.ignore_value;
  if (protection != Protection::kNone && updates && effect.bytes <= kRenewalBytesMax) {
    return protection == Protection::kCritical ? VitalKind::kCriticalRenewal : VitalKind::kRenewal;
  }
  if (protection == Protection::kCritical && effect.creates && !put.ignore_value &&
      effect.bytes <= kRenewalBytesMax) {
    return VitalKind::kCriticalCreation;
  }
  if (updates && effect.growth <= kDeletionGrowthBytesMax &&
      options_.key_schema->MayBeDeletionStep(put.value)) {
    return VitalKind::kDeletion;
  }
  // The size of a put with ignore_value is uncertain, so the reserve cannot account for it.
  return protection != Protection::kNone && !put.ignore_value ? std::optional(VitalKind::kProtected)
                                                              : std::nullopt;
}

Admission WriteExaminer::ExaminePuts(RequestKind kind,
                                     std::string_view request,
                                     MonoTime now,
                                     SpaceClaim* claim) {
  const PutList puts = PutsOf(kind, request);
  if (puts.empty()) {
    return {};
  }
  const Fill fill = space_.fill();
  const int64_t key_bytes_max = std::max(fill.index_budget / kIndexBudgetToKeyRatio, kKeyBytesMin);
  if (std::ranges::any_of(puts,
                          [=](const auto& put) { return std::ssize(put.key) > key_bytes_max; })) {
    return {Error::kRequestTooLarge, "a key may have " + std::to_string(key_bytes_max) +
                                         " bytes; shorten it, or give the members more memory"};
  }
  const bool has_quotas = space_.enforces_quotas();
  const int64_t copies = std::ranges::count(puts, true, &mvcc::PutRequest::ignore_value);
  claim->store_bytes = fill.bytes;
  claim->uncertain_bytes =
      copies * static_cast<int64_t>(std::min<uint64_t>(options_.max_request_bytes, INT32_MAX));
  claim->goes_first = std::ranges::all_of(
      puts, [this](const mvcc::PutRequest& put) { return ProtectionOf(put) != Protection::kNone; });
  // Most writes need no lookup in the key index.
  const bool looks_up = claim->goes_first || copies > 0 || has_quotas || fill.almost_full();
  const mvcc::ReadView view = looks_up ? store_.View() : mvcc::ReadView();
  absl::InlinedVector<PutEffect, 2> effects;
  for (const mvcc::PutRequest& put : puts) {
    PutEffect& effect = effects.emplace_back(
        looks_up ? EffectOf(put, view.LiveVersion(put.key), view.revision() + 1)
                 : EffectOf(put, std::nullopt, INT32_MAX));
    // Decoding an object is costly, and Kubernetes writes one object at a time.
    if (claim->goes_first || (looks_up && puts.size() == 1)) {
      effect.vital = VitalKindOf(put, effect);
    }
  }
  const auto vital = [](const PutEffect& put) { return put.vital.has_value(); };
  if (std::ranges::all_of(effects, vital)) {
    claim->vital = std::ranges::max(effects, {}, &PutEffect::vital).vital;
  }
  // Several branches may put the same key, but only one of them runs. Keep the largest put.
  std::ranges::sort(effects, {},
                    [](const PutEffect& put) { return std::pair(put.key, -put.bytes); });
  effects.erase(std::ranges::unique(effects, {}, &PutEffect::key).begin(), effects.end());
  claim->key = std::ranges::max(effects, {}, &PutEffect::bytes).key;
  for (const PutEffect& effect : effects) {
    claim->bytes += effect.bytes;
    claim->growth += effect.growth;
    // A new key pays for its tombstone too.
    const int64_t lasting =
        effect.creates ? mvcc::IndexMemoryOf(1, std::ssize(effect.key)) + mvcc::kDeleteMemoryBytes
                       : 0;
    claim->memory += std::max(lasting, mvcc::kUpdateMemoryBytes);
    claim->memory_growth += lasting;
  }
  return has_quotas ? quotas_.Check(space_.quotas(), effects, now) : Admission();
}

}  // namespace mainstay::member
