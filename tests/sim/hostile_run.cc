#include "tests/sim/hostile_run.h"

#include <algorithm>
#include <chrono>
#include <set>
#include <string>

#include "fmt/format.h"

#include "base/common/keys.h"
#include "member/request/alarms.h"
#include "member/space/prefix_quota.h"
#include "tests/sim/hostile_client.h"
#include "tests/sim/requests.h"

namespace mainstay::sim {
namespace {

bool HasSmallerDiskThanMajority(const Cluster& cluster, Node& node) {
  const auto larger = std::ranges::count_if(cluster.nodes, [&](const std::unique_ptr<Node>& other) {
    return other->disk().volume_bytes() > node.disk().volume_bytes();
  });
  return 2 * larger >= std::ssize(cluster.nodes);
}

// Returns the state of each running member, for the end of a violation's message.
std::string DescribeSpace(const Cluster& cluster) {
  std::string out;
  for (const std::unique_ptr<Node>& node : cluster.nodes) {
    if (node->running()) {
      const member::SpaceState& space = node->server().space();
      out += fmt::format(
          "; member {}: index {}, {} of {} bytes, {} of history, a disk of {}, objection \"{}\"",
          node->number(), node->server().GetStatus().raft_applied_index, space.fill().bytes,
          space.fill().limit, node->server().View().UsageOfPrefix("").history_bytes,
          node->disk().volume_bytes(), space.compaction_policy().objection);
    }
  }
  return out;
}

}  // namespace

HostileRun::HostileRun(Cluster& cluster, const Conditions& conditions, const ClientContext& context)
    : cluster_(cluster),
      world_(cluster.world),
      conditions_(conditions),
      space_(cluster, conditions.first_member != Network::Implementation::kCurrent) {
  cluster_.network.ActAs(0, conditions.first_member);
  for (uint64_t floods = 2 + world_.random().Below(3); floods > 0; --floods) {
    clients_.emplace_back(NewFloodClient(context, space_))->Start();
  }
  if (world_.Chance(70)) {
    clients_.emplace_back(NewUndeleteClient(context, space_))->Start();
  }
  if (world_.Chance(50) && conditions.first_member == Network::Implementation::kCurrent) {
    SetTenantQuota(static_cast<int64_t>(4000 + world_.random().Below(20'000)));
  }
}

void HostileRun::SetTenantQuota(int64_t bytes) {
  Node& via = *cluster_.nodes.front();
  const member::PrefixQuota quota{.pattern = std::string(kTenantsPrefix) + "*/", .bytes = bytes};
  cluster_.client_network.Write(
      0, member::kQuotaRequestKind,
      SetQuotaBytes(via.running() ? *via.server().space().quota_table() : member::QuotaTable(),
                    quota),
      std::chrono::seconds(1), [this, bytes](const Response& response) {
        if (response.ok()) {
          space_.OnTenantQuota(bytes);
        } else if (!finished_) {
          world_.After(std::chrono::milliseconds(300), [this, bytes] { SetTenantQuota(bytes); });
        }
      });
}

void HostileRun::Finish() {
  finished_ = true;
  for (const std::unique_ptr<Client>& client : clients_) {
    client->Stop();
  }
  // If the first member has a smaller disk than the others, only a larger one lets it catch up.
  cluster_.nodes.front()->disk().SetVolumeBytes(cluster_.nodes.back()->disk().volume_bytes());
  // A compaction that was proposed during the flood may wait for a member that needs a snapshot.
  // After many failures, the leader sends the next snapshot only after a minute.
  const auto applied = [](const std::unique_ptr<Node>& node) {
    return node->running() ? node->server().GetStatus().raft_applied_index : 0;
  };
  for (int i = 0; i < 60; ++i) {
    const auto [least, most] = std::ranges::minmax_element(cluster_.nodes, {}, applied);
    if (applied(*least) == applied(*most)) {
      break;
    }
    world_.RunFor(std::chrono::seconds(1));
  }
  // A paused member may resume after 10 seconds, and then delay a write for 5 more.
  world_.RunFor(std::chrono::seconds(25));
  space_.SetIdle(true);
  world_.RunFor(std::chrono::seconds(15));
  space_.SetIdle(false);
  if (const int leader = cluster_.Leader(); leader >= 0 && !world_.failed()) {
    if (const Status status = CheckRestore(*cluster_.nodes[static_cast<size_t>(leader)]);
        !status.ok()) {
      world_.Violation(fmt::format("the restore of a flooded store: {}", Message(status)));
    }
  }
  if (space_.RecoversAlone()) {
    FreeSpace(/*as_operator=*/false);
  }
  FreeSpace(/*as_operator=*/true);
}

Status HostileRun::CheckRestore(Node& source) {
  MS_ASSIGN_OR_RETURN(const std::string snapshot, source.SaveSnapshot());
  ClusterOptions options = conditions_.cluster;
  options.members = 1;
  options.one_lineage = false;
  options.machines = {conditions_.cluster.machines[static_cast<size_t>(source.number())]};
  options.machines.front().volume_bytes = UINT64_MAX;  // The snapshot file is on another volume.
  Cluster restored(world_.random().Next64(), options);
  Node& node = *restored.nodes.front();
  MS_RETURN_IF_ERROR(node.Restore(snapshot, {.snapshot = "", .member = node.options()}));
  node.disk().SetVolumeBytes(source.disk().volume_bytes());
  MS_RETURN_IF_ERROR(node.Start());
  restored.world.RunFor(node.options().emergency_retention + std::chrono::seconds(5));
  if (restored.world.failed() || !node.ready()) {
    return Unavailable(restored.world.failed() ? restored.world.violations().front()
                                               : "the member is not ready");
  }
  const mvcc::ReadView view = source.server().View();
  if (node.server().View().compact_revision() != view.compact_revision()) {
    return DataLoss("the idle member has compacted its store");
  }
  const size_t alarms = node.server().GetStatus().alarms.size();
  const SpaceModel& model = space_.model();
  const int64_t size = (alarms == 0 ? model.SizeForQuota(view.revision(), view.compact_revision())
                                    : model.Size(view.revision(), view.compact_revision())) +
                       std::ssize(source.server().lessor().Leases()) * SpaceModel::kBytesPerLease;
  if (alarms == 0 ? size >= space_.LimitMax(node)
                  : size < space_.LimitMin(node) && !space_.MayStoreAlarms()) {
    return Internal(fmt::format("the member shows {} alarms with {} bytes", alarms, size));
  }
  return absl::OkStatus();
}

void HostileRun::EnlargeDisksOfLaggingMembers() {
  uint64_t newest = 0;
  for (const std::unique_ptr<Node>& node : cluster_.nodes) {
    newest = std::max(newest, node->running() ? node->server().GetStatus().raft_index : 0);
  }
  for (const std::unique_ptr<Node>& node : cluster_.nodes) {
    if (!node->ready() || node->server().GetStatus().raft_applied_index < newest) {
      node->disk().SetVolumeBytes(std::max<uint64_t>(node->disk().volume_bytes(), 1 << 30));
    }
  }
}

void HostileRun::FreeSpace(bool as_operator) {
  const auto ignore = [](const Response&) {};
  const auto pause = [this] { world_.RunFor(std::chrono::milliseconds(500)); };
  // A round takes at least a second. A few good rounds show that the space has come back for good.
  for (int round = 0, good = 0; good < 3 && !world_.failed(); ++round) {
    if (round == 150) {
      return world_.Violation(fmt::format("writes do not return after a mass delete{}{}",
                                          as_operator ? " and a compaction" : "",
                                          DescribeSpace(cluster_)));
    }
    if (round % 10 == 9) {
      EnlargeDisksOfLaggingMembers();
    }
    Node& via = *cluster_.nodes[static_cast<size_t>(round) % cluster_.nodes.size()];
    for (const std::string_view prefix : kFloodPrefixes) {
      space_.Write(via.number(), member::RequestKind::kDeleteRange,
                   DeleteBytes(prefix, RangeEndOfPrefix(prefix)), ignore);
    }
    pause();
    if (as_operator && via.running()) {
      space_.Compact(via.number());
      for (const member::AlarmMember alarm : via.server().stored_alarms().Get({})) {
        space_.Write(via.number(), member::RequestKind::kAlarm,
                     std::string(EncodeAlarmRequest(alarm, /*active=*/false).view()), ignore);
      }
      pause();
    }
    const auto results = std::make_shared<std::multiset<bool>>();
    for (const std::unique_ptr<Node>& node : cluster_.nodes) {
      // Such a member must not delete history for which the others have space.
      const bool may_stay_full = !as_operator && HasSmallerDiskThanMajority(cluster_, *node);
      space_.Write(
          node->number(), member::RequestKind::kPut, PutBytes("/flood/probe", ""),
          [results, may_stay_full](const Response& response) {
            results->insert(response.ok() || (may_stay_full && response.error == Error::kNoSpace));
          });
    }
    while (results->size() < cluster_.nodes.size() && !world_.failed()) {
      pause();
    }
    good = results->contains(false) ? 0 : good + 1;
  }
}

}  // namespace mainstay::sim
