#include "backup/scheduler/server_source.h"

#include <algorithm>
#include <atomic>
#include <chrono>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "backup/restore/proof.h"
#include "base/common/backoff.h"
#include "base/common/text.h"
#include "member/datadir/initial_cluster.h"
#include "proto/mainstay/status.pb.h"

namespace mainstay::backup {
namespace {

class ServerAsSource : public MemberSource {
 public:
  ServerAsSource(member::Server& server, SleepFunction sleep)
      : server_(server), sleep_(std::move(sleep)) {}

  Condition condition() const override {
    const member::HealthInfo health = server_.GetHealth();
    const auto is_corrupt = [](const member::AlarmMember& alarm) {
      return alarm.type == member::AlarmType::kCorrupt;
    };
    const member::Upstream* const upstream = server_.upstream();
    const ShadowVerdict shadow = upstream != nullptr ? upstream->verdict() : ShadowVerdict();
    return {.healthy = !health.fatal && !health.store_faulty && !health.log_incomplete,
            .disk_stalled = health.disk_stalled,
            .leads_others = health.is_leader && server_.Members()->members.size() > 1,
            .corrupt_alarm =
                std::ranges::any_of(health.alarms, is_corrupt) || !shadow.etcd_alarm().empty(),
            .difference = shadow.difference(),
            .is_shadow = upstream != nullptr,
            .first_doubted_revision = shadow.first_doubted_revision(),
            .etcd_is_restored = IsLogTooShort(shadow.etcd_index(), shadow.etcd_revision()),
            .parent_revision = shadow.parent_revision(),
            .users_outdated_since = std::chrono::seconds(
                shadow.users_outdated() ? std::max<int64_t>(shadow.users_time(), 1) : 0)};
  }

  Lineage lineage() const override { return server_.lineage(); }

  void DescribePeers(LineageRecord& record) const override {
    const std::shared_ptr<const membership::View> cluster = server_.Members();
    member::UrlsByName peers;
    for (const auto& [id, member] : cluster->members) {
      peers[member.name] = member.peer_urls;
    }
    peers.erase("");  // A member has no name before its first start.
    record.peers = member::InitialClusterText(peers);
    record.token_id = TokenId(server_.options().initial_cluster_token);
  }

  void OnArchived(int64_t revision) override { server_.OnArchived(revision); }

  void OnCompaction(const std::function<void()>& then) override { server_.OnCompaction(then); }

  std::string member_names() const override {
    const std::shared_ptr<const membership::View> cluster = server_.Members();
    std::vector<std::string> names;
    for (const auto& [id, member] : cluster->members) {
      names.push_back(member.name);
    }
    std::erase(names, "");  // A member has no name before its first start.
    std::sort(names.begin(), names.end());
    return Join(names, ",");
  }

  Status CatchUp(const WorkControl& control) override {
    if (server_.ReadBarrierInline()) {
      return absl::OkStatus();
    }
    if (!server_.has_leader()) {
      return Behind(Error::kNoLeader);
    }
    // The reply is shared with the callback, which may run after a canceled call has returned.
    const auto result = std::make_shared<std::atomic<std::optional<Error>>>();
    server_.ReadBarrier(member::Responder::Calling(
        [result](const member::Reply& reply) { result->store(reply.error); }));
    Backoff polls(std::chrono::milliseconds(1), objstore::kControlCheckPeriod);
    while (!result->load()) {
      MS_RETURN_IF_ERROR(control.Check());
      sleep_(polls.NextPause());
    }
    const Error error = *result->load();
    if (error != Error::kOk && server_.upstream() != nullptr) {
      return FailedPrecondition(server_.upstream()->verdict().other_history().empty()
                                    ? "this shadow may not have etcd's newest state"
                                    : "etcd may have lost this shadow's data");
    }
    return error == Error::kOk ? AwaitComparison(control) : Behind(error);
  }

  member::PinnedState Pin() const override { return server_.PinState(); }

  StatusOr<std::vector<raft::Entry>> ReadLog(Index from,
                                             Index to,
                                             size_t bytes_max) const override {
    return server_.ReadLog(from, to, bytes_max);
  }

 private:
  // A shadow's snapshot may be that of a damaged member, so no backup may precede its comparison.
  Status AwaitComparison(const WorkControl& control) const {
    constexpr int kPollsMax = 60;
    const member::Upstream* const upstream = server_.upstream();
    for (int polls = 0; upstream != nullptr && upstream->verdict().holds_backups(); ++polls) {
      if (polls == kPollsMax) {
        return FailedPrecondition("this shadow has not compared its new copy with etcd yet");
      }
      MS_RETURN_IF_ERROR(control.Check());
      sleep_(std::chrono::milliseconds(50));
    }
    return absl::OkStatus();
  }

  static Status Behind(Error error) {
    return FailedPrecondition(std::string("this member may not have the newest state: ") +
                              (error == Error::kNoLeader ? "it has no leader"
                               : error == Error::kStoreFault
                                   ? "its store is faulty"
                                   : "the leader did not confirm its commit index"));
  }

  member::Server& server_;
  const SleepFunction sleep_;
};

}  // namespace

std::unique_ptr<MemberSource> NewServerSource(member::Server& server, SleepFunction sleep) {
  return std::make_unique<ServerAsSource>(server, std::move(sleep));
}

}  // namespace mainstay::backup
