// Tests that the cluster's status names the right members, problems and reasons for elections.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <map>
#include <memory>
#include <optional>

#include "api/admin/cluster_status.h"
#include "member/context/context.h"
#include "tests/sim/cluster.h"
#include "tests/sim/requests.h"

namespace mainstay::sim {
namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;
using ::testing::HasSubstr;

class ClusterStatusTest : public ::testing::Test {
 protected:
  ClusterStatusTest() {
    for (int node = 0; node < 3; ++node) {
      At(node).SetCompanion([this, node](MetricRegistry&) {
        return collectors_[node] =
                   std::make_shared<api::admin::StatusCollector>(At(node).server(), nullptr);
      });
    }
    cluster_.StartAll();
    Settle();
  }
  void TearDown() override { EXPECT_EQ(cluster_.world.violations(), std::vector<std::string>()); }
  // Lets ten seconds pass with a few writes, and finds the leader.
  void Settle() {
    for (int i = 0; i < 50; ++i) {
      cluster_.client_network.Write(follower_, member::RequestKind::kPut, PutBytes("k", "v"),
                                    seconds(5), [](const Response&) {});
      cluster_.world.RunFor(milliseconds(200));
    }
    leader_ = cluster_.Leader();
    follower_ = (leader_ + 1) % 3;
  }
  Node& At(int node) { return *cluster_.nodes.at(static_cast<size_t>(node)); }
  member::Responder Into(std::optional<member::Reply>& reply) {
    return member::Responder::Calling([&reply](member::Reply&& r) { reply = std::move(r); });
  }
  ClusterStatusResponse StatusFrom(int node) {
    std::optional<member::Reply> reply;
    const auto status = std::make_shared<ClusterStatusResponse>();
    collectors_[node]->Collect(status, Into(reply));
    cluster_.world.RunFor(milliseconds(900));
    EXPECT_EQ(reply.value().error, Error::kOk);
    return *status;
  }
  // Lets the cluster elect a leader, and returns the reason that the leader's status gives.
  std::string NextReason() {
    const int before = leader_;
    Settle();
    EXPECT_NE(leader_, before);
    const ClusterStatusResponse status = StatusFrom(leader_);
    EXPECT_EQ(status.leader_changes(0).leader_id(), At(leader_).id().value());
    return status.leader_changes(0).reason();
  }

  static ClusterOptions Lenient() {
    ClusterOptions options;
    options.server.strict_reconfig_check = false;
    return options;
  }

  // A collector must exist until its member has stopped.
  std::map<int, std::shared_ptr<api::admin::StatusCollector>> collectors_;
  Cluster cluster_{1, Lenient()};
  int leader_ = 0, follower_ = 0;
};

TEST_F(ClusterStatusTest, EachElectionHasItsReason) {
  EXPECT_THAT(StatusFrom(follower_).leader_changes(0).reason(), HasSubstr("after startup"));

  cluster_.client_network.MoveLeader(leader_, At(follower_).id(), seconds(5),
                                     [](const Response&) {});
  EXPECT_THAT(NextReason(), HasSubstr("a client moved"));

  At(leader_).Stop();
  EXPECT_THAT(NextReason(), HasSubstr("process stopped"));
  cluster_.StartAll();
  Settle();

  At(leader_).LosePower(Survival::kEverything);
  EXPECT_THAT(NextReason(), HasSubstr("no heartbeat"));
  cluster_.StartAll();
  Settle();

  At(leader_).server().HandOver([](bool) {});
  EXPECT_THAT(NextReason(), HasSubstr("handed over"));

  At(leader_).process().Stall("wal", cluster_.world.now() + seconds(5));
  EXPECT_THAT(NextReason(), HasSubstr("disk stalled"));

  At(leader_).process().SetSyncLatency(milliseconds(200));
  EXPECT_THAT(NextReason(), HasSubstr("disk was slow"));
}

TEST_F(ClusterStatusTest, RestartedFollowerHasSeenNoElection) {
  At(follower_).Stop();
  cluster_.StartAll();
  Settle();
  EXPECT_TRUE(At(follower_).server().GetActivity().leader_changes.empty());
  EXPECT_EQ(StatusFrom(follower_).leader_changes_size(), 1);
}

TEST_F(ClusterStatusTest, IsolatedLeaderReportsNoQuorumAndLaterExplainsTheElection) {
  const int isolated = leader_;
  for (const int other : {follower_, (leader_ + 2) % 3}) {
    cluster_.network.Cut(isolated, other);
    cluster_.network.Cut(other, isolated);
  }
  Settle();
  const ClusterStatusResponse alone = StatusFrom(isolated);
  EXPECT_EQ(alone.failure_tolerance(), -2);
  EXPECT_EQ(alone.members(isolated).problem(), "has no leader");
  const ClusterStatusResponse majority = StatusFrom(leader_);
  EXPECT_EQ(majority.failure_tolerance(), 0);
  EXPECT_EQ(majority.members(leader_).role(), "leader");
  for (int node = 0; node < 3; ++node) {
    EXPECT_EQ(majority.members(node).can_stop(), node == isolated);
  }
  cluster_.network.HealAll();
  Settle();
  EXPECT_THAT(StatusFrom(follower_).leader_changes(0).reason(), HasSubstr("lost contact"));
}

TEST_F(ClusterStatusTest, LaggingFollowerDoesNotCountForTheQuorum) {
  // The applier is not judged during an installation, so at first only the lag shows.
  member::Health& health = At(follower_).server().context().shared.health;
  health.installing = true;
  At(follower_).process().Stall("apply", cluster_.world.now() + seconds(60));
  for (int i = 0; i < 10'001; ++i) {
    cluster_.client_network.Write(leader_, member::RequestKind::kPut, PutBytes("k", "v"),
                                  seconds(10), [](const Response&) {});
  }
  cluster_.world.RunFor(seconds(5));
  const ClusterStatusResponse status = StatusFrom(leader_);
  EXPECT_EQ(status.members(follower_).lag_entries(), 10'001U);
  EXPECT_EQ(status.members(follower_).problem(), "is catching up");
  EXPECT_FALSE(status.members(leader_).can_stop());
  health.installing = false;
  cluster_.world.RunFor(seconds(2));
  EXPECT_TRUE(StatusFrom(leader_).members(follower_).problem().starts_with(
      "has a stalled applier: check the disk of /"));
}

TEST_F(ClusterStatusTest, NoOtherMemberCanStopWhileOneShutsDown) {
  At(follower_).server().HandOver([](bool) {});
  const ClusterStatusResponse status = StatusFrom(leader_);
  EXPECT_EQ(status.members(follower_).problem(), "is stopping");
  EXPECT_FALSE(status.members(leader_).can_stop());
}

TEST_F(ClusterStatusTest, FollowerThatHasJustLostTheLeaderDoesNotCount) {
  const int third = (leader_ + 2) % 3;
  cluster_.network.Cut(leader_, follower_);
  cluster_.network.Cut(follower_, leader_);
  EXPECT_FALSE(StatusFrom(third).members(third).can_stop());
}

TEST_F(ClusterStatusTest, NamesACutLinkAndProtectsItsRelay) {
  cluster_.network.Cut(0, 1);
  cluster_.network.Cut(1, 0);
  cluster_.world.RunFor(seconds(1));
  const ClusterStatusResponse status = StatusFrom(0);
  EXPECT_EQ(status.healthy_voters(), 3);
  EXPECT_EQ(status.failure_tolerance(), 0);
  EXPECT_THAT(
      status.broken_links(),
      ::testing::ElementsAre(status.members(0).name() + " reaches " + status.members(1).name() +
                             " only through " + status.members(2).name()));
  EXPECT_TRUE(status.members(0).can_stop() && status.members(1).can_stop());
  EXPECT_FALSE(status.members(2).can_stop());
  cluster_.network.HealAll();
  Settle();
  EXPECT_EQ(StatusFrom(0).failure_tolerance(), 1);
}

TEST_F(ClusterStatusTest, MemberWithAnOutdatedMembershipLetsNobodyStop) {
  const int third = (leader_ + 2) % 3;
  At(follower_).process().Stall("apply", cluster_.world.now() + seconds(60));
  At(third).Stop();
  cluster_.world.RunFor(seconds(2));
  At(leader_).server().ChangeMembers(
      {.kind = member::MemberChange::Kind::kRemove, .id = At(third).id()}, {});
  cluster_.world.RunFor(seconds(5));
  ASSERT_EQ(At(leader_).server().Members()->members.size(), 2U);
  EXPECT_THAT(StatusFrom(follower_).members(third).can_stop_reason(),
              HasSubstr("membership change"));
}

TEST_F(ClusterStatusTest, EtcdMemberIsJudgedWithoutAReport) {
  cluster_.network.ActAs(follower_, Network::Implementation::kEtcd);
  const ClusterStatusResponse status = StatusFrom(leader_);
  EXPECT_EQ(status.failure_tolerance(), 1);
  EXPECT_FALSE(status.members(follower_).detailed());
  EXPECT_EQ(status.members(follower_).version(), "etcd 3.7");
}

TEST_F(ClusterStatusTest, EveryEndpointShowsASplitThatOneMemberReports) {
  member::Server& reporter = At(follower_).server();
  const auto metrics = [&reporter] { return reporter.context().metrics.RenderText(); };
  const auto reports = [this](int node) {
    const ClusterStatusResponse status = StatusFrom(node);
    return std::ranges::count(status.members(), "m1 runs twice", &MemberReport::split);
  };
  EXPECT_THAT(metrics(), HasSubstr("\nmainstay_split_detected 0\n"));

  reporter.context().shared.split.Set("m1 runs twice");
  for (int node = 0; node < 3; ++node) {
    EXPECT_EQ(reports(node), 1) << node;
  }
  EXPECT_THAT(metrics(), HasSubstr("\nmainstay_split_detected 1\n"));
  EXPECT_TRUE(reporter.GetHealth().serving);

  reporter.context().shared.split.Set("");
  EXPECT_EQ(reports(leader_), 0);
  EXPECT_THAT(metrics(), HasSubstr("\nmainstay_split_detected 0\n"));
}

TEST_F(ClusterStatusTest, WaitingRequestsAreLimitedAndGetAResponseAtShutdown) {
  std::vector<std::optional<member::Reply>> replies(1026);
  for (std::optional<member::Reply>& reply : replies) {
    collectors_[leader_]->Collect(std::make_shared<ClusterStatusResponse>(), Into(reply));
  }
  EXPECT_EQ(replies.back().value().error, Error::kTooManyRequests);
  EXPECT_FALSE(replies[1024].has_value());
  At(leader_).Stop();
  EXPECT_EQ(std::ranges::count_if(replies, [](const auto& reply) { return !reply.has_value(); }),
            0);
}

}  // namespace
}  // namespace mainstay::sim
