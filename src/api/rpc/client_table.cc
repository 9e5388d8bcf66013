#include "api/rpc/client_table.h"

#include <algorithm>
#include <cmath>

#include "api/rpc/cost_table.h"
#include "base/common/crc32c.h"
#include "base/common/renewal.h"
#include "net/server/server.h"

namespace mainstay::api {
namespace {

// A record takes a sample of its usage this often. A rate covers between one and two such periods.
constexpr std::chrono::seconds kRateSamplePeriod{5};
constexpr int kSweptPerNewLease = 3;
// Multiplying by an odd number maps distinct 32-bit numbers to distinct IDs. It also scatters them, so
// that a mistyped ID is unlikely to name another connection.
constexpr uint32_t kClientIdMultiplier = 0x9e3779b1;

// Adds to a counter that only one thread changes, which needs no atomic read-modify-write instruction.
void AddAsOnlyWriter(std::atomic<uint64_t>& counter, uint64_t amount) {
  counter.store(counter.load(std::memory_order_relaxed) + amount, std::memory_order_relaxed);
}

}  // namespace

ClientRecord::ClientRecord(uint32_t id, const net::Peer& peer, std::shared_ptr<void> certificate)
    : id_(id),
      host_(Crc32c(std::string_view(peer.address).substr(0, peer.address.rfind(':')))),
      last_active_(peer.opened),
      newer_{peer.opened},
      older_{peer.opened},
      certificate_(std::move(certificate)) {
  user_.Set(peer.common_name);
}

void ClientRecord::Charge(std::string_view user, const CallUsage& usage, MonoTime now) {
  if (now - newer_.time >= kRateSamplePeriod) {
    // Periods have fixed starts. If a request started one, rare requests would look frequent.
    const MonoTime start = now - (now - newer_.time) % kRateSamplePeriod;
    const MonoTime previous = start - kRateSamplePeriod;
    older_ = newer_.time == previous ? newer_ : Sample{previous, usage_};
    newer_ = {start, usage_};
  }
  usage_ += usage;
  last_active_ = now;
  if (!user.empty() && user != user_.view()) {
    user_.Set(user);
  }
}

ClientRecord::Rates ClientRecord::RecentRates(MonoTime now) const {
  if (now - newer_.time >= 2 * kRateSamplePeriod) {
    return {};
  }
  using Seconds = std::chrono::duration<double>;
  const Sample& since = now - newer_.time >= kRateSamplePeriod ? newer_ : older_;
  const double seconds = std::max(1.0, Seconds(now - since.time).count());
  return {static_cast<double>(usage_.requests - since.usage.requests) / seconds,
          Seconds(ProcessorTime(usage_) - ProcessorTime(since.usage)).count() / seconds};
}

void LoopTotals::Add(const CallUsage& usage) {
  AddAsOnlyWriter(requests_, usage.requests);
  AddAsOnlyWriter(responses_, usage.responses);
  AddAsOnlyWriter(received_bytes_, usage.received_bytes);
  AddAsOnlyWriter(sent_bytes_, usage.sent_bytes);
  AddAsOnlyWriter(busy_ns_, static_cast<uint64_t>(usage.busy.count()));
  AddAsOnlyWriter(writes_, usage.writes);
}

CallUsage LoopTotals::Read() const {
  return {requests_.load(),
          responses_.load(),
          received_bytes_.load(),
          sent_bytes_.load(),
          std::chrono::nanoseconds(busy_ns_.load()),
          writes_.load()};
}

// The first number comes from the clock, so that members and their restarts hand out different IDs.
ClientTable::ClientTable(Clock& clock, MetricRegistry& metrics)
    : clock_(clock), next_number_(static_cast<uint32_t>(clock.WallNow().count())) {
  metrics.AddGaugeFn(
      "mainstay_client_certificate_expiry_timestamp_seconds",
      "When the first certificate of a connected client expires, in seconds since the "
      "Unix epoch. It is +Inf if no client with a certificate is connected.",
      [expiries = expiries_] {
        MutexLock lock(expiries->mu);
        return expiries->times.empty() ? HUGE_VAL : static_cast<double>(*expiries->times.begin());
      });
  metrics.AddGaugeFn(
      "mainstay_client_certificate_due_timestamp_seconds",
      "Unix time after which the certificate of a connected client should be renewed, or +Inf.",
      [expiries = expiries_] {
        MutexLock lock(expiries->mu);
        const int64_t first = expiries->due.empty() ? INT64_MAX : *expiries->due.begin();
        return first == INT64_MAX ? HUGE_VAL : static_cast<double>(first);
      });
}

std::shared_ptr<void> ClientTable::TrackCertificate(const net::Peer& peer) {
  const int64_t expiry = peer.certificate_expiry;
  const int64_t due =
      ClientRenewalDue(peer.certificate_start, expiry,
                       (clock_.WallNow() - (clock_.Now() - peer.opened)) / std::chrono::seconds(1));
  MutexLock lock(expiries_->mu);
  return {expiries_.get(), [expiries = expiries_, at = expiries_->times.insert(expiry),
                            due_at = expiries_->due.insert(due)](void*) {
            MutexLock erasing(expiries->mu);
            expiries->times.erase(at);
            expiries->due.erase(due_at);
          }};
}

std::shared_ptr<ClientRecord> ClientTable::RecordOf(const net::Peer& peer) {
  if (peer.context == nullptr) {
    peer.context = std::make_shared<ClientRecord>(
        next_number_.fetch_add(1) * kClientIdMultiplier, peer,
        peer.certificate_expiry != 0 ? TrackCertificate(peer) : nullptr);
  }
  return std::static_pointer_cast<ClientRecord>(peer.context);
}

void ClientTable::VisitConnections(
    std::function<bool(const net::Peer&, const ClientRecord&)> visit) {
  if (server_ != nullptr) {
    server_->VisitConnections([this, visit = std::move(visit)](const net::Peer& peer) {
      return visit(peer, *RecordOf(peer));
    });
  }
}

std::shared_ptr<LoopTotals> ClientTable::NewLoopTotals() {
  MutexLock lock(mu_);
  return totals_.emplace_back(std::make_shared<LoopTotals>());
}

CallUsage ClientTable::Totals() const {
  MutexLock lock(mu_);
  CallUsage sum;
  for (const std::shared_ptr<LoopTotals>& totals : totals_) {
    sum += totals->Read();
  }
  return sum;
}

std::shared_ptr<RecentTraffic> ClientTable::NewLoopTraffic(
    std::shared_ptr<const KeySchema> schema) {
  MutexLock lock(mu_);
  return traffic_.emplace_back(std::make_shared<RecentTraffic>(std::move(schema)));
}

TrafficCounts ClientTable::Traffic(std::chrono::seconds window) const {
  std::vector<std::shared_ptr<RecentTraffic>> loops;
  {
    MutexLock lock(mu_);
    loops = traffic_;
  }
  TrafficCounts sum;
  sum.since = std::max(started_, RecentTraffic::StartOfPeriod(clock_.Now() - window));
  for (const std::shared_ptr<RecentTraffic>& loop : loops) {
    loop->AddTo(sum);
  }
  return sum;
}

void ClientTable::NoteLeaseUse(LeaseId lease,
                               uint32_t client_id,
                               const CallSubject& subject,
                               const lease::Lessor& lessor) {
  const LeaseUse use{client_id, clock_.Now(), subject.address, subject.user};
  MutexLock lock(mu_);
  if (const auto known = lease_uses_.find(lease.value()); known != lease_uses_.end()) {
    known->second = use;
    return;
  }
  // Each new lease checks a few of the others in turn, and forgets those that no longer exist.
  for (int i = 0; i < kSweptPerNewLease && !lease_uses_.empty(); ++i) {
    const auto after = lease_uses_.upper_bound(swept_lease_);
    swept_lease_ = (after != lease_uses_.end() ? after : lease_uses_.begin())->first;
    if (!lessor.Exists(LeaseId(swept_lease_))) {
      lease_uses_.erase(swept_lease_);
    }
  }
  if (lease_uses_.size() < kLeaseUsesMax) {
    lease_uses_.emplace(lease.value(), use);
  }
}

std::vector<std::pair<int64_t, LeaseUse>> ClientTable::LeaseUses() const {
  MutexLock lock(mu_);
  return {lease_uses_.begin(), lease_uses_.end()};
}

}  // namespace mainstay::api
