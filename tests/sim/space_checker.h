// SpaceChecker checks the space rules in a hostile run. It compares what the members do with the
// SpaceModel and with their flags. It checks that a member shows NOSPACE only while it is full,
// that history is deleted only as a last resort, and that every budget has a fixed total.
//
// A member decides on a write at an unknown moment between the request and the response. So each
// check uses a bound that holds during that whole time.
//
// Limits      No lease may end and no flag may change during the run.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "tests/sim/cluster.h"
#include "tests/sim/space_counts.h"
#include "tests/sim/space_model.h"

namespace mainstay::sim {

// The prefix under which each directory may get a prefix quota.
inline constexpr std::string_view kTenantsPrefix = "/tenants/";

class SpaceChecker {
 public:
  // `mixed` is true if member 0 acts as etcd.
  // REQUIRES: the members have just been started for the first time.
  SpaceChecker(Cluster& cluster, bool mixed);

  // Sends a write as ClientNetwork::Write() does, and checks the response.
  void Write(int node,
             member::RequestKind kind,
             std::string request,
             ClientNetwork::Done done,
             std::string connection = "");
  // Compacts all history through `node`. Every other compaction counts as an emergency compaction.
  void Compact(int node);
  // Records that each tenant has had a quota of `bytes` since the current revision at the latest.
  void OnTenantQuota(int64_t bytes);
  // While `idle` is true, every emergency compaction is a violation.
  void SetIdle(bool idle) { idle_ = idle; }

  // Returns true if a quota may raise a stored NOSPACE alarm, as in etcd.
  bool MayStoreAlarms() const;
  // Returns true if the flags promise that all members accept writes again after a mass delete.
  bool RecoversAlone() const;
  // Returns the size below which the member on `node` is certainly not full.
  int64_t LimitMin(Node& node) const;
  // Returns the size from which the member on `node` is certainly full.
  int64_t LimitMax(Node& node) const;
  const SpaceModel& model() const { return model_; }

  SpaceCounts counts;

 private:
  // What a member has applied.
  struct Position {
    uint64_t incarnation = 0;
    int64_t revision = 0;
    int64_t compaction_begun = 0;
    int64_t compaction_finished = 0;
    int64_t lease_bytes = 0;
  };
  struct Account {
    MemberId first_id;
    int64_t grants = 0;
    // The start of a period in which the member was full, without a restart or a compaction.
    Position full_since = {};
    int64_t reserve_bytes = 0;  // What the member has accepted in that period.
  };

  // Returns nullopt if the member serves no clients or is replacing its store.
  std::optional<Position> PositionOf(Node& node) const;
  Account& AccountOf(const Node& node) { return accounts_[static_cast<size_t>(node.number())]; }
  // Returns the size of the leases of the member that has applied the most.
  int64_t LeaseBytesMax() const;
  void Poll();
  void CheckAlarms(Node& node, const Position& at);
  void CheckRefusal(Node& node, const Position& sent);
  void CheckGrant(Node& node, const Position& sent);
  void CheckReserve(Node& node, const Position& sent, int64_t revision);
  void CheckTenant(Node& node, const Position& sent, int64_t revision);
  void CheckCompaction(int64_t revision);
  // Returns why the member on `node` must not have compacted `revision`, or an empty string.
  std::string ObjectionTo(Node& node, int64_t revision);

  Cluster& cluster_;
  World& world_;
  History& history_;
  const bool mixed_;
  SpaceModel model_;
  std::vector<Account> accounts_;  // By node.
  // The smallest disk limits all members while the quorum depends on it.
  uint64_t volume_bytes_min_ = UINT64_MAX;
  std::set<int64_t> requested_compactions_;
  int64_t tenant_quota_bytes_ = 0;
  int64_t tenant_quota_since_ = INT64_MAX;
  // For each revision that passed a tenant's quota, the node that acknowledged it.
  std::map<int64_t, int> tenant_writes_;
  bool idle_ = false;
};

}  // namespace mainstay::sim
