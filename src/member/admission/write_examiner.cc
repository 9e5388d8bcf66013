// write_examiner.h says why this work is separate from SpaceGate. member/request/space_claim.h
// describes the result, and the kinds of vital writes.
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

// A larger put is no renewal, so that a few large values cannot use up the renewals' parts of the
// reserve. A Kubernetes Lease has less than 1 KiB, or a little more if it is encrypted.
constexpr int64_t kRenewalBytesMax = 4096;
// An update that adds more is no deletion step, so that a client cannot store new data by marking
// its object as deleted. A real step adds only a timestamp, a finalizer or a few conditions.
constexpr int64_t kDeletionGrowthBytesMax = 4096;

// Each scan of RocksDB holds a whole key for each of hundreds of table files, so very long keys
// would exhaust the memory. A key may therefore take only this fraction of the index budget. Keys
// of up to kKeyBytesMin are always allowed, so that a member with little memory refuses no key of
// an ordinary length.
constexpr int64_t kIndexBudgetToKeyRatio = 1024, kKeyBytesMin = 32 << 10;

// A lease up to this TTL may use more of the budget, because it soon gives its space back. A higher
// threshold would let one user hold that extra share for longer.
constexpr uint64_t kShortLeaseSeconds = 60;

// Returns the TTL of a LeaseGrantRequest in seconds. In canonical form, it is the first field.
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
  // A short request can delete millions of keys, whose tombstones need disk space. SpaceGate
  // charges them, because a committed delete that does not fit would hold up the applier. The
  // estimate costs lookups, so it is made only when the disk could be too full for them.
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
      // A client needs its lease before it can write a protected key with that lease.
      claim->goes_first = true;
      return CheckLeaseBudget(user, request);
    case RequestKind::kAuthUserAdd:
    case RequestKind::kAuthUserChangePassword:
    case RequestKind::kAuthUserGrantRole:
    case RequestKind::kAuthRoleAdd:
    case RequestKind::kAuthRoleGrantPermission:
      // Only the requests that can enlarge the users and roles are checked. Deletes must pass, or a
      // used-up budget could never be freed.
      return CheckAuthBudget();
    default:
      return {};
  }
}

// Any user may grant leases, so one user could take the whole budget and lock out the API servers.
// With authentication, the number of leases at which a grant is refused depends on who asks:
//   - Half of the budget, for a user who may write no keys. Such a user gets no lease in an almost
//     full store either, where the leases would take the last space from the keys.
//   - Three quarters, for the long leases of other users.
//   - Seven eighths, for their short leases, such as the API servers' own.
//   - The whole budget, for root.
Admission WriteExaminer::CheckLeaseBudget(std::string_view user, std::string_view grant) const {
  int64_t budget = space_.leases_max();
  // Without authentication, the clients cannot be told apart, so all get the whole budget.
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
  // The use count is one more than the unfinished grants, which accounts for this grant.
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
    // For a key that the schema already protects, the pattern must cover the key's whole directory.
    // A pattern such as "/registry/leases/" would otherwise make the Leases of every namespace
    // critical, and any tenant could use up the part of the reserve that the control plane needs.
    const std::optional<std::string_view> prefix = MatchKeyPattern(pattern, put.key);
    return prefix && (known == Protection::kNone || prefix->size() > put.key.rfind('/'));
  };
  return std::ranges::any_of(options_.protected_prefixes, matches) ? Protection::kCritical : known;
}

std::optional<VitalKind> WriteExaminer::VitalKindOf(const mvcc::PutRequest& put,
                                                    const PutEffect& effect) const {
  const Protection protection = ProtectionOf(put);
  // The size of a put with ignore_value is uncertain, so the reserve cannot account for it.
  if (put.ignore_value) {
    return std::nullopt;
  }
  const bool updates = !effect.creates;
  const bool small = effect.bytes <= kRenewalBytesMax;
  if (protection != Protection::kNone && updates && small) {
    return protection == Protection::kCritical ? VitalKind::kCriticalRenewal : VitalKind::kRenewal;
  }
  // New keys have a part of their own, because no compaction gives their space back. A flood of
  // them would otherwise end the renewals for good. Only small critical keys get that part, or a
  // tenant's new keys could keep the control plane from creating its own.
  if (protection == Protection::kCritical && effect.creates && small) {
    return VitalKind::kCriticalCreation;
  }
  if (updates && effect.growth <= kDeletionGrowthBytesMax &&
      options_.key_schema->MayBeDeletionStep(put.value)) {
    return VitalKind::kDeletion;
  }
  return protection != Protection::kNone ? std::optional(VitalKind::kProtected) : std::nullopt;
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
  // A put with ignore_value copies a value that can grow while the write waits. SpaceGate takes the
  // store's growth since now as the estimate of that, up to `uncertain_bytes`.
  claim->store_bytes = fill.bytes;
  // The copied value came in one request, which bounds it. INT32_MAX prevents an overflow.
  claim->uncertain_bytes =
      copies * static_cast<int64_t>(std::min<uint64_t>(options_.max_request_bytes, INT32_MAX));
  // All puts must be protected, or one protected key would carry any other data past the queue.
  claim->goes_first = std::ranges::all_of(
      puts, [this](const mvcc::PutRequest& put) { return ProtectionOf(put) != Protection::kNone; });
  // Most writes need no lookup in the key index. Without one, each put counts as a new key, with
  // INT32_MAX standing for a large revision. The current version matters only if the write may use
  // the reserve, copies a value, or must fit a prefix quota. In an almost full store, any put may
  // be a deletion step and so use the reserve.
  const bool may_use_reserve = claim->goes_first || fill.almost_full();
  const bool looks_up = may_use_reserve || copies > 0 || has_quotas;
  const mvcc::ReadView view = looks_up ? store_.View() : mvcc::ReadView();
  absl::InlinedVector<PutEffect, 2> effects;
  for (const mvcc::PutRequest& put : puts) {
    PutEffect& effect = effects.emplace_back(
        looks_up ? EffectOf(put, view.LiveVersion(put.key), view.revision() + 1)
                 : EffectOf(put, std::nullopt, INT32_MAX));
    // Recognizing a deletion step means decoding the object, which is too costly for every put of a
    // large transaction. Kubernetes writes one object at a time, so it loses nothing.
    if (claim->goes_first || (looks_up && puts.size() == 1)) {
      effect.vital = VitalKindOf(put, effect);
    }
  }
  // Likewise, a write is vital only if all of its puts are. It gets the last of their kinds in the
  // order of VitalKind, which is the least important. One renewal could otherwise carry other puts
  // into the renewals' part.
  const auto vital = [](const PutEffect& put) { return put.vital.has_value(); };
  if (std::ranges::all_of(effects, vital)) {
    claim->vital = std::ranges::max(effects, {}, &PutEffect::vital).vital;
  }
  // Several branches may put the same key, but only one of them runs. Keep the largest put.
  std::ranges::sort(effects, {},
                    [](const PutEffect& put) { return std::pair(put.key, -put.bytes); });
  effects.erase(std::ranges::unique(effects, {}, &PutEffect::key).begin(), effects.end());
  // The margin and the reserve go by one key. It is that of the largest put, so that a tiny put in
  // a quiet directory cannot disguise a flood.
  claim->key = std::ranges::max(effects, {}, &PutEffect::bytes).key;
  for (const PutEffect& effect : effects) {
    claim->bytes += effect.bytes;
    claim->growth += effect.growth;
    // A new key pays for the memory of its tombstone too, because a delete is not refused for
    // memory. That memory is `lasting`: unlike that of an update, no compaction frees it.
    const int64_t lasting =
        effect.creates ? mvcc::IndexMemoryOf(1, std::ssize(effect.key)) + mvcc::kDeleteMemoryBytes
                       : 0;
    claim->memory += std::max(lasting, mvcc::kUpdateMemoryBytes);
    claim->memory_growth += lasting;
  }
  return has_quotas ? quotas_.Check(space_.quotas(), effects, now) : Admission();
}

}  // namespace mainstay::member
