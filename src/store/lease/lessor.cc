// The parts of Lessor that run on every member: loading, changing and reading the replicated state.
// The parts that run only on the leader are in primary.cc.
#include "store/lease/lessor.h"

#include <algorithm>
#include <utility>

#include "base/common/check.h"
#include "base/common/coding.h"
#include "base/wire/parse.h"
#include "proto/leasepb/lease.pb.h"
#include "store/backend/backend.h"
#include "store/lease/state.h"

namespace mainstay::lease {
namespace {

constexpr std::string_view kBucket = "lease";

std::string EntryKey(LeaseId id) {
  std::string out;
  AppendBE64(&out, static_cast<uint64_t>(id.value()));
  return out;
}

std::string EntryValue(LeaseId id, const Lease& lease) {
  leasepb::Lease message;
  message.set_id(id.value());
  message.set_ttl(lease.ttl_seconds);
  message.set_remainingttl(lease.remaining_seconds);
  return message.SerializeAsString();
}

}  // namespace

int64_t MinTtlSeconds(int election_ticks, std::chrono::milliseconds heartbeat) {
  const std::chrono::milliseconds least = 3 * election_ticks / 2 * heartbeat;
  return std::chrono::ceil<std::chrono::seconds>(least).count();
}

Lessor::State::State(LessorOptions o, MetricRegistry& metrics)
    : options(o),
      granted_total(metrics.AddCounter("etcd_debugging_lease_granted_total",
                                       "The total number of granted leases.")),
      revoked_total(metrics.AddCounter("etcd_debugging_lease_revoked_total",
                                       "The total number of revoked leases.")),
      renewed_total(metrics.AddCounter("etcd_debugging_lease_renewed_total",
                                       "The number of renewed leases seen by the leader.")),
      ttl_seconds(metrics.AddHistogram("etcd_debugging_lease_ttl_total",
                                       "Bucketed histogram of lease TTLs.",
                                       ExponentialBuckets(1, 2, 24))) {}

Lessor::Lessor(LessorOptions options, MetricRegistry& metrics)
    : state_(std::make_unique<State>(options, metrics)) {}

Lessor::~Lessor() = default;

void Lessor::Adopt(Lessor& loaded) {
  Demote();
  decltype(state_->leases) leases;
  {
    MutexLock lock(loaded.state_->mu);
    leases.swap(loaded.state_->leases);
  }
  {
    MutexLock lock(state_->mu);
    state_->leases.swap(leases);
  }
  MutexLock lock(loaded.state_->mu);
  loaded.state_->leases.swap(leases);
}

Status Lessor::LoadEntry(std::string_view key, std::string_view value) {
  leasepb::Lease message;
  if (!wire::Parse(value, &message) || key != EntryKey(LeaseId(message.id())) ||
      message.id() == 0) {
    return DataLoss("lease: malformed backend entry " + Hex(key));
  }
  Lease lease;
  // Raise the stored TTL to this member's minimum. The minimum depends on the election timeout, so
  // the member that wrote the entry may have had a lower one.
  lease.ttl_seconds = EffectiveTtl(message.ttl());
  lease.remaining_seconds = message.remainingttl();
  lease.changed_at = state_->options.loaded_index;
  MutexLock lock(state_->mu);
  state_->leases[message.id()] = lease;
  return {};
}

int64_t Lessor::EffectiveTtl(int64_t ttl_seconds) const {
  return std::max(ttl_seconds, state_->options.min_ttl_seconds);
}

ErrorOr<int64_t> Lessor::Grant(
    LeaseId id, int64_t ttl_seconds, Time now, backend::WriteBatch& batch, Index index) {
  MS_CHECK_NE(id.value(), 0);
  if (ttl_seconds > kTtlMaxSeconds) {
    return Error::kLeaseTtlTooLarge;
  }
  MutexLock lock(state_->mu);
  state_->DiscountPause(now);
  const auto [at, is_new] = state_->leases.try_emplace(id.value());
  if (!is_new) {
    return Error::kLeaseExist;
  }
  Lease& lease = at->second;
  lease.ttl_seconds = EffectiveTtl(ttl_seconds);
  lease.changed_at = index;
  PutBucketEntry(batch, kBucket, EntryKey(id), EntryValue(id, lease));
  if (state_->term.has_value()) {
    state_->Arm(id, lease, After(now, lease.ttl_seconds));
    state_->ScheduleCheckpoint(id, lease, now);
  }
  state_->granted_total.Add();
  state_->ttl_seconds.Observe(static_cast<double>(lease.ttl_seconds));
  return lease.ttl_seconds;
}

Error Lessor::Revoke(LeaseId id, backend::WriteBatch& batch) {
  std::vector<Waiter> waiters;
  {
    MutexLock lock(state_->mu);
    Lease* lease = state_->Find(id);
    if (lease == nullptr) {
      return Error::kLeaseNotFound;
    }
    state_->SetTimer(id, *lease, kForever);
    state_->checkpoints.Move(id, lease->checkpoint_at, kForever);
    state_->leases.erase(id.value());
    if (const auto at = state_->waiters.find(id); at != state_->waiters.end()) {
      waiters = std::move(at->second);
      // `waiters` holds this lease's WaitSettled() callbacks. `waiter_count` counts the callbacks
      // of all leases, so it cannot be smaller (invariant I4 in lessor.h).
      MS_CHECK_LE(waiters.size(), state_->waiter_count);
      state_->waiter_count -= waiters.size();
      state_->waiters.erase(at);
    }
  }
  DeleteBucketEntry(batch, kBucket, EntryKey(id));
  state_->revoked_total.Add();
  for (Waiter& waiter : waiters) {
    waiter();
  }
  return Error::kOk;
}

void Lessor::ApplyCheckpoints(const std::vector<Checkpoint>& checkpoints,
                              bool persist,
                              Time now,
                              backend::WriteBatch& batch,
                              Index index) {
  MutexLock lock(state_->mu);
  for (const Checkpoint& checkpoint : checkpoints) {
    Lease* lease = state_->Find(checkpoint.id);
    if (lease == nullptr) {
      continue;
    }
    lease->remaining_seconds = checkpoint.remaining_ttl_seconds;
    lease->hint_seconds = 0;
    lease->changed_at = index;
    if (persist) {
      PutBucketEntry(batch, kBucket, EntryKey(checkpoint.id), EntryValue(checkpoint.id, *lease));
    }
    if (state_->term.has_value()) {
      state_->ScheduleCheckpoint(checkpoint.id, *lease, now);
    }
  }
}

void Lessor::ApplyHint(Checkpoint hint, Index index) {
  MutexLock lock(state_->mu);
  Lease* const lease = state_->Find(hint.id);
  if (lease != nullptr && lease->changed_at <= index &&
      std::in_range<int32_t>(hint.remaining_ttl_seconds)) {
    lease->hint_seconds = static_cast<int32_t>(hint.remaining_ttl_seconds);
  }
}

void Lessor::DropHints() {
  MutexLock lock(state_->mu);
  for (auto& [id, lease] : state_->leases) {
    lease.hint_seconds = 0;
  }
}

bool Lessor::Exists(LeaseId id) const {
  MutexLock lock(state_->mu);
  return state_->Find(id) != nullptr;
}

std::optional<TimeToLive> Lessor::GetTimeToLive(LeaseId id, Time now, bool* primary) const {
  MutexLock lock(state_->mu);
  state_->DiscountPause(now);
  *primary = state_->term.has_value();
  const Lease* lease = state_->Find(id);
  if (lease == nullptr) {
    return std::nullopt;
  }
  TimeToLive out;
  out.granted_ttl_seconds = lease->ttl_seconds;
  if (*primary) {
    const auto left = std::chrono::duration_cast<std::chrono::seconds>(lease->deadline - now);
    // A new leader extends all deadlines in Promote(), so `left` can exceed the granted TTL. Never
    // report more than the granted TTL.
    out.remaining_ttl_seconds = std::clamp<int64_t>(left.count(), 0, lease->ttl_seconds);
  }
  return out;
}

std::vector<LeaseId> Lessor::Leases() const {
  std::vector<std::pair<Time, LeaseId>> order;
  order.reserve(size());
  for (bool more = true; more;) {
    MutexLock lock(state_->mu);
    auto at = order.empty() ? state_->leases.begin()
                            : state_->leases.upper_bound(order.back().second.value());
    for (int i = 0; i < kLeasesPerLock && at != state_->leases.end(); ++i, ++at) {
      order.emplace_back(at->second.deadline, LeaseId(at->first));
    }
    more = at != state_->leases.end();
  }
  std::sort(order.begin(), order.end());
  std::vector<LeaseId> out;
  out.reserve(order.size());
  for (const auto& [deadline, id] : order) {
    out.push_back(id);
  }
  return out;
}

void Lessor::CheckInvariants() const {
  MutexLock lock(state_->mu);
  const bool primary = state_->term.has_value();
  for (const auto& [id, lease] : state_->leases) {
    MS_CHECK_NE(id, 0);
    MS_CHECK_GE(lease.ttl_seconds, state_->options.min_ttl_seconds);
    MS_CHECK((lease.deadline != kForever) == primary);
    MS_CHECK_LE(lease.checkpoint_round, state_->checkpoint_rounds_proposed + 1);
  }
  size_t waiting = 0;
  for (const auto& [id, waiters] : state_->waiters) {
    MS_CHECK(primary && state_->Find(id) != nullptr);
    waiting += waiters.size();
  }
  MS_CHECK_EQ(waiting, state_->waiter_count);
  const size_t timers = state_->expiries.size() + state_->expired.size();
  MS_CHECK_EQ(timers, primary ? state_->leases.size() : 0);
  MS_CHECK_LE(state_->checkpoints.size(), timers);
}

std::optional<int64_t> Lessor::GrantedTtl(LeaseId id) const {
  MutexLock lock(state_->mu);
  const Lease* const lease = state_->Find(id);
  return lease != nullptr ? std::optional(lease->ttl_seconds) : std::nullopt;
}

size_t Lessor::size() const {
  MutexLock lock(state_->mu);
  return state_->leases.size();
}

}  // namespace mainstay::lease
