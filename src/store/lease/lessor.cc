// The parts of Lessor that run on every member: loading, changing and reading the replicated state.
// The parts that run only on the leader are in primary.cc.
#include "store/lease/lessor.h"

#include <algorithm>
#include <set>
#include <utility>

#include "base/common/check.h"
#include "base/common/coding.h"
#include "base/common/fault_injection.h"
#include "base/common/log.h"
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
  uint64_t next_serial = 0;
  {
    MutexLock lock(loaded.state_->mu);
    leases.swap(loaded.state_->leases);
    next_serial = loaded.state_->next_serial;
  }
  {
    MutexLock lock(state_->mu);
    state_->leases.swap(leases);
    state_->next_serial = std::max(state_->next_serial, next_serial);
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
  MutexLock lock(state_->mu);
  lease.serial = state_->next_serial++;
  state_->leases[message.id()] = std::move(lease);
  return {};
}

void Lessor::LoadAttachment(std::string_view key, LeaseId id) {
  bool known = false;
  {
    MutexLock lock(state_->mu);
    if (Lease* lease = state_->Find(id); lease != nullptr) {
      if (!MS_FAULT(kForgetAttachment)) {
        lease->keys.emplace(key);
      }
      known = true;
    }
  }
  if (!known) {
    MS_LOG(kWarn, "failed to attach a lease").Hex("lease-id", static_cast<uint64_t>(id.value()));
  }
}

int64_t Lessor::EffectiveTtl(int64_t ttl_seconds) const {
  return std::max(ttl_seconds, state_->options.min_ttl_seconds);
}

ErrorOr<int64_t> Lessor::Grant(LeaseId id,
                               int64_t ttl_seconds,
                               Time now,
                               backend::WriteBatch& batch) {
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
  lease.serial = state_->next_serial++;
  PutBucketEntry(batch, kBucket, EntryKey(id), EntryValue(id, lease));
  if (state_->term.has_value()) {
    state_->Arm(id, lease, After(now, lease.ttl_seconds));
    state_->ScheduleCheckpoint(id, lease, now);
  }
  state_->granted_total.Add();
  state_->ttl_seconds.Observe(static_cast<double>(lease.ttl_seconds));
  return lease.ttl_seconds;
}

ErrorOr<std::vector<std::string>> Lessor::Revoke(LeaseId id, backend::WriteBatch& batch) {
  std::vector<std::string> keys;
  std::vector<Waiter> waiters;
  {
    MutexLock lock(state_->mu);
    Lease* lease = state_->Find(id);
    if (lease == nullptr) {
      return Error::kLeaseNotFound;
    }
    keys.reserve(lease->keys.size());
    while (!lease->keys.empty()) {
      keys.push_back(std::move(lease->keys.extract(lease->keys.begin()).value()));
    }
    if (MS_FAULT(kLeaveLastKey) && !keys.empty()) {
      keys.pop_back();
    }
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
  return keys;
}

void Lessor::Reattach(std::string_view key, LeaseId from, LeaseId to) {
  if (from == to) {
    return;
  }
  MutexLock lock(state_->mu);
  if (Lease* lease = state_->Find(from); lease != nullptr) {
    lease->keys.erase(std::string(key));
  }
  if (Lease* lease = state_->Find(to); lease != nullptr) {
    lease->keys.emplace(key);
  }
}

void Lessor::ApplyCheckpoints(const std::vector<Checkpoint>& checkpoints,
                              bool persist,
                              Time now,
                              backend::WriteBatch& batch) {
  MutexLock lock(state_->mu);
  for (const Checkpoint& checkpoint : checkpoints) {
    Lease* lease = state_->Find(checkpoint.id);
    if (lease == nullptr) {
      continue;
    }
    lease->remaining_seconds = checkpoint.remaining_ttl_seconds;
    if (persist) {
      PutBucketEntry(batch, kBucket, EntryKey(checkpoint.id), EntryValue(checkpoint.id, *lease));
    }
    if (state_->term.has_value()) {
      state_->ScheduleCheckpoint(checkpoint.id, *lease, now);
    }
  }
}

bool Lessor::Exists(LeaseId id) const {
  MutexLock lock(state_->mu);
  return state_->Find(id) != nullptr;
}

std::optional<TimeToLive> Lessor::GetTimeToLive(LeaseId id,
                                                bool with_keys,
                                                Time now,
                                                bool* primary) const {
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
  if (with_keys) {
    out.keys.assign(lease->keys.begin(), lease->keys.end());
  }
  return out;
}

std::vector<LeaseId> Lessor::Leases() const {
  std::vector<std::pair<Time, LeaseId>> order;
  {
    MutexLock lock(state_->mu);
    order.reserve(state_->leases.size());
    for (const auto& [id, lease] : state_->leases) {
      order.emplace_back(lease.deadline, LeaseId(id));
    }
  }
  std::sort(order.begin(), order.end());
  std::vector<LeaseId> out;
  out.reserve(order.size());
  for (const auto& [deadline, id] : order) {
    out.push_back(id);
  }
  return out;
}

std::vector<std::string> Lessor::Keys(LeaseId id) const {
  MutexLock lock(state_->mu);
  const Lease* lease = state_->Find(id);
  if (lease == nullptr) {
    return {};
  }
  return {lease->keys.begin(), lease->keys.end()};
}

void Lessor::CheckInvariants() const {
  MutexLock lock(state_->mu);
  const bool primary = state_->term.has_value();
  std::set<std::string_view> attached;
  for (const auto& [id, lease] : state_->leases) {
    MS_CHECK_NE(id, 0);
    MS_CHECK_GE(lease.ttl_seconds, state_->options.min_ttl_seconds);
    MS_CHECK_LT(lease.serial, state_->next_serial);
    MS_CHECK((lease.deadline != kForever) == primary);
    MS_CHECK_LE(lease.checkpoint_round, state_->checkpoint_rounds_proposed + 1);
    for (const std::string& key : lease.keys) {
      MS_CHECK_MSG(attached.insert(key).second, "a key is attached to two leases");
    }
  }
  size_t waiting = 0;
  for (const auto& [id, waiters] : state_->waiters) {
    MS_CHECK(primary && state_->Find(id) != nullptr);
    waiting += waiters.size();
  }
  MS_CHECK_EQ(waiting, state_->waiter_count);
  MS_CHECK(primary || (state_->expiries.empty() && state_->checkpoints.empty()));
}

bool Lessor::Inspect(LeaseId id, absl::FunctionRef<void(int64_t, const KeySet&)> visit) const {
  MutexLock lock(state_->mu);
  const Lease* const lease = state_->Find(id);
  if (lease != nullptr) {
    visit(lease->ttl_seconds, lease->keys);
  }
  return lease != nullptr;
}

size_t Lessor::size() const {
  MutexLock lock(state_->mu);
  return state_->leases.size();
}

}  // namespace mainstay::lease
