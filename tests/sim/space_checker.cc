#include "tests/sim/space_checker.h"

#include <algorithm>
#include <chrono>
#include <memory>
#include <utility>

#include "fmt/format.h"

#include "base/common/keys.h"
#include "member/request/alarms.h"
#include "tests/sim/requests.h"

namespace mainstay::sim {
namespace {

// These numbers repeat what the documentation promises. They are not taken from src/ on purpose.
constexpr int64_t kQuotaPerLeaseBudget = 8;
constexpr int64_t kQuotaPerReserve = 16;
// An emergency compaction leaves the store at least this full, apart from its last revision.
constexpr int64_t kKeptPercentMin = 70;
// A volume holds a store of at least this fraction of its size.
constexpr uint64_t kVolumePerStore = 16;

bool HasSpaceRules(const member::Options& flags) {
  return flags.quota_backend_bytes >= flags.managed_quota_bytes_min;
}

bool AllowsCompaction(const member::Options& flags) {
  return HasSpaceRules(flags) && flags.emergency_compaction &&
         (flags.emergency_compaction_explicit || flags.auto_compaction_retention == Span(0));
}

}  // namespace

SpaceChecker::SpaceChecker(Cluster& cluster, bool mixed)
    : cluster_(cluster),
      world_(cluster.world),
      history_(cluster.history),
      mixed_(mixed),
      model_(history_) {
  for (const std::unique_ptr<Node>& node : cluster_.nodes) {
    accounts_.push_back({.first_id = node->id()});
    volume_bytes_min_ = std::min(volume_bytes_min_, node->disk().volume_bytes());
  }
  history_.OnCompaction([this](int64_t revision) { CheckCompaction(revision); });
  Poll();
}

bool SpaceChecker::MayStoreAlarms() const {
  return mixed_ || std::ranges::any_of(cluster_.nodes, [](const std::unique_ptr<Node>& node) {
           return !HasSpaceRules(node->options());
         });
}

bool SpaceChecker::RecoversAlone() const {
  const int64_t quota = cluster_.nodes.front()->options().quota_backend_bytes;
  return !mixed_ && std::ranges::all_of(cluster_.nodes, [quota](const std::unique_ptr<Node>& node) {
    return AllowsCompaction(node->options()) && node->options().quota_backend_bytes == quota;
  });
}

int64_t SpaceChecker::LimitMin(Node& node) const {
  return std::min(node.options().quota_backend_bytes,
                  static_cast<int64_t>(volume_bytes_min_ / kVolumePerStore));
}

int64_t SpaceChecker::LimitMax(Node& node) const {
  return !mixed_ && HasSpaceRules(node.options()) ? node.options().quota_backend_bytes : INT64_MAX;
}

int64_t SpaceChecker::LeaseBytesMax() const {
  return history_.leases_max() * SpaceModel::kBytesPerLease;
}

std::optional<SpaceChecker::Position> SpaceChecker::PositionOf(Node& node) const {
  const History::Replica* const replica = history_.OnlyReplicaOf(node.number());
  if (!node.ready() || !node.disk().powered() || !node.server().store_ok() || replica == nullptr ||
      replica->position.index.value() != node.server().GetStatus().raft_applied_index) {
    return std::nullopt;
  }
  return Position{node.incarnation(), replica->revision, replica->compaction_begun,
                  replica->compaction_finished, replica->leases * SpaceModel::kBytesPerLease};
}

void SpaceChecker::Write(int node,
                         member::RequestKind kind,
                         std::string request,
                         ClientNetwork::Done done,
                         std::string connection) {
  Node& via = *cluster_.nodes[static_cast<size_t>(node)];
  auto check = [this, &via, kind, sent = PositionOf(via),
                done = std::move(done)](Response response) mutable {
    const bool grants = kind == member::RequestKind::kLeaseGrant;
    const bool puts = kind == member::RequestKind::kPut;
    counts.refused_by_prefix += response.error == Error::kPrefixQuota ? 1 : 0;
    if (sent && response.error == Error::kNoSpace) {
      ++(grants ? counts.refused_grants : counts.refused_puts);
      if (puts) {  // A transaction can be too large for a store that is not full.
        CheckRefusal(via, *sent);
      }
    } else if (sent && response.ok() && grants) {
      CheckGrant(via, *sent);
    } else if (sent && response.ok() &&
               (puts || (kind == member::RequestKind::kTxn &&
                         std::get<mvcc::TxnResult>(response.body).succeeded))) {
      CheckReserve(via, *sent, response.revision);
      CheckTenant(via, *sent, response.revision);
    }
    done(std::move(response));
  };
  cluster_.client_network.Write(node, kind, std::move(request), std::chrono::seconds(10),
                                std::move(check), std::move(connection));
}

void SpaceChecker::Compact(int node) {
  requested_compactions_.insert(history_.revision());
  Write(node, member::RequestKind::kCompaction, CompactBytes(history_.revision(), false),
        [](const Response&) {});
}

// ---- Being full is a measurement

void SpaceChecker::Poll() {
  for (const std::unique_ptr<Node>& node : cluster_.nodes) {
    if (const std::optional<Position> at = PositionOf(*node)) {
      CheckAlarms(*node, *at);
    }
  }
  world_.After(std::chrono::milliseconds(100), [this] { Poll(); });
}

void SpaceChecker::CheckAlarms(Node& node, const Position& at) {
  if (!node.server().stored_alarms().Get({}).empty()) {
    if (!MayStoreAlarms() || !node.server().stored_alarms().no_space()) {
      world_.Violation(
          fmt::format("member {} stores an alarm that no flag explains", node.number()));
    }
    return;
  }
  const bool shown = !node.server().GetStatus().alarms.empty();
  const int64_t size =
      at.lease_bytes + (shown ? model_.Size(at.revision, at.compaction_finished)
                              : model_.SizeForQuota(at.revision, at.compaction_begun));
  const int64_t limit = shown ? LimitMin(node) : LimitMax(node);
  if (shown != (size >= limit)) {
    world_.Violation(fmt::format("member {} {} NOSPACE with {} of {} bytes", node.number(),
                                 shown ? "shows" : "does not show", size, limit));
  }
}

void SpaceChecker::CheckRefusal(Node& node, const Position& sent) {
  const int64_t size = model_.Size(history_.revision(), sent.compaction_finished) + LeaseBytesMax();
  if (size < LimitMin(node) && !MayStoreAlarms()) {
    world_.Violation(fmt::format("member {} refuses a put with at most {} of {} bytes",
                                 node.number(), size, LimitMin(node)));
  }
}

// ---- Every budget has a fixed total

void SpaceChecker::CheckGrant(Node& node, const Position& sent) {
  const int64_t bytes =
      std::max(sent.lease_bytes, ++AccountOf(node).grants * SpaceModel::kBytesPerLease);
  if (bytes > LimitMax(node) / kQuotaPerLeaseBudget) {
    world_.Violation(fmt::format("member {} lets leases take {} of {} bytes", node.number(), bytes,
                                 LimitMax(node)));
  }
}

void SpaceChecker::CheckReserve(Node& node, const Position& sent, int64_t revision) {
  if (sent.compaction_finished != history_.compacted() ||
      model_.SizeForQuota(sent.revision, sent.compaction_finished) + sent.lease_bytes <
          LimitMax(node)) {
    return;
  }
  ++counts.reserve_writes;
  Account& account = AccountOf(node);
  if (account.full_since.incarnation != sent.incarnation ||
      account.full_since.compaction_finished != sent.compaction_finished) {
    account.full_since = sent;
    account.reserve_bytes = 0;
  }
  account.reserve_bytes += model_.Written(revision);
  // An earlier delete can refill the reserve once, and later deletes give back what they free. One
  // deletion step may be larger than the reserve.
  if (account.reserve_bytes > 2 * LimitMax(node) / kQuotaPerReserve +
                                  model_.ShrunkSince(account.full_since.revision) +
                                  static_cast<int64_t>(node.options().max_request_bytes)) {
    world_.Violation(fmt::format("member {} accepts {} bytes after its store of {} bytes is full",
                                 node.number(), account.reserve_bytes, LimitMax(node)));
  }
}

void SpaceChecker::OnTenantQuota(int64_t bytes) {
  tenant_quota_bytes_ = bytes;
  tenant_quota_since_ = history_.revision();
}

// A member must count the keys that it had applied and its own concurrent writes. It cannot know
// the concurrent writes of the other members.
void SpaceChecker::CheckTenant(Node& node, const Position& sent, int64_t revision) {
  const std::string& key = history_.commit(revision).changes.back().key;
  if (mixed_ || !key.starts_with(kTenantsPrefix) || sent.revision <= tenant_quota_since_ ||
      history_.Find(key, revision - 1).revision > sent.revision ||
      history_.Find(key, sent.revision).live()) {
    return;
  }
  tenant_writes_[revision] = node.number();
  const std::string tenant = key.substr(0, key.find('/', kTenantsPrefix.size()) + 1);
  int64_t bytes = 0;
  for (const History::Version& version :
       history_.Range(tenant, RangeEndOfPrefix(tenant), revision)) {
    const auto write = tenant_writes_.find(version.revision);
    if (version.revision <= sent.revision ||
        (write != tenant_writes_.end() && write->second == node.number())) {
      bytes += std::ssize(version.change->key) + std::ssize(version.change->value);
    }
  }
  if (bytes > tenant_quota_bytes_) {
    world_.Violation(fmt::format("member {} lets {} reach {} bytes under a quota of {}",
                                 node.number(), tenant, bytes, tenant_quota_bytes_));
  }
}

// ---- History is deleted only as a last resort

void SpaceChecker::CheckCompaction(int64_t revision) {
  if (requested_compactions_.contains(revision)) {
    return;
  }
  ++counts.compactions;
  std::string objections;
  for (const std::unique_ptr<Node>& node : cluster_.nodes) {
    const std::string objection = ObjectionTo(*node, revision);
    if (objection.empty()) {
      return;
    }
    objections += fmt::format("; member {}: {}", node->number(), objection);
  }
  world_.Violation(fmt::format("no member may compact revision {}{}", revision, objections));
}

std::string SpaceChecker::ObjectionTo(Node& node, int64_t revision) {
  if (idle_) {
    return "the store is idle";
  }
  std::vector<int64_t> limits;
  for (const std::unique_ptr<Node>& other : cluster_.nodes) {
    // With the explicit flag, a member need not have heard of the others. The flags of a replaced
    // member did not count while it was outside the cluster.
    if (other.get() != &node && (node.options().emergency_compaction_explicit || other->absent ||
                                 other->id() != AccountOf(*other).first_id)) {
      continue;
    }
    if (!AllowsCompaction(other->options()) || (mixed_ && other->number() == 0)) {
      return fmt::format("member {} forbids it", other->number());
    }
    // A member's clock may be 1% fast.
    if (world_.now() - history_.commit(revision).first_seen <
        other->options().emergency_retention * 98 / 100) {
      return fmt::format("it is within the retention of member {}", other->number());
    }
    limits.push_back(LimitMin(*other));
  }
  int64_t limit = LimitMin(node);
  if (limits.size() == cluster_.nodes.size()) {
    std::ranges::sort(limits);
    limit = std::max(limit, limits[limits.size() / 2] * 9 / 10);
  }
  // Writes since the member's decision only make this size larger.
  const int64_t kept = model_.Size(history_.revision(), revision - 1) + LeaseBytesMax();
  return kept >= limit * kKeptPercentMin / 100
             ? ""
             : fmt::format("one revision less would leave only {} of {} bytes", kept, limit);
}

}  // namespace mainstay::sim
