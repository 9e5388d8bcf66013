// Tests that concurrent membership changes cannot together do what --strict-reconfig-check would
// refuse if they came one after the other.
#include <gtest/gtest.h>

#include "tests/sim/cluster.h"

namespace mainstay::sim {
namespace {

using ChangeKind = member::MemberChange::Kind;
using std::chrono::milliseconds;
using std::chrono::seconds;

// The parameter is the seed. With an odd seed, the requests go through different members.
class ConcurrentChangesTest : public ::testing::TestWithParam<int> {
 protected:
  void Start(int members) {
    ClusterOptions options;
    options.members = members;
    options.quality.delay_max = milliseconds(10 * GetParam());
    cluster_ = std::make_unique<Cluster>(static_cast<uint64_t>(GetParam()), std::move(options));
    cluster_->StartAll();
    cluster_->world.RunFor(seconds(10));
    leader_ = cluster_->Leader();
    ASSERT_NE(leader_, -1);
  }
  void TearDown() override { EXPECT_EQ(cluster_->world.violations(), std::vector<std::string>()); }
  // Returns the member at `place`, counted from the first leader.
  Node& At(int place) {
    return *cluster_->nodes[static_cast<size_t>(leader_ + place) % cluster_->nodes.size()];
  }
  void Kill(int place) {
    At(place).Kill();
    cluster_->world.RunFor(seconds(3));
  }
  void Request(int via, member::MemberChange change) {
    cluster_->client_network.ChangeMembers(
        At(GetParam() % 2 * via).number(), std::move(change), seconds(10),
        [this](const Response& response) {
          if (response.ok()) {
            accepted_.push_back(std::get<member::MembersResult>(response.body));
          }
        });
  }
  // Waits for the requests, and returns how many have succeeded since the start.
  size_t Accepted() {
    cluster_->world.RunFor(seconds(11));
    return accepted_.size();
  }
  // Replaces the member at `place` by a running learner. These must be the first two requests.
  void ReplaceByLearner(int place) {
    Kill(place);
    Request(0, {.kind = ChangeKind::kRemove, .id = At(place).id()});
    ASSERT_EQ(Accepted(), 1U);
    const std::string url = "http://10.0.0." + std::to_string(At(place).number() + 1) + ":2380";
    Request(0, {.peer_urls = {url}, .is_learner = true});
    ASSERT_EQ(Accepted(), 2U);
    member::JoinedCluster joined{At(0).cluster_id(), accepted_.back().changed, {}};
    for (const auto& [id, member] : accepted_.back().members->members) {
      joined.members.push_back({id, member.peer_urls});
    }
    At(place).Replace(std::move(joined));
    ASSERT_TRUE(At(place).Start().ok());
    cluster_->world.RunFor(seconds(10));
  }

  std::unique_ptr<Cluster> cluster_;
  int leader_ = 0;
  std::vector<member::MembersResult> accepted_;
};

TEST_P(ConcurrentChangesTest, RemovalsKeepTheQuorum) {
  Start(5);
  Kill(4);
  for (const int place : {1, 2, 3}) {
    Request(place, {.kind = ChangeKind::kRemove, .id = At(place).id()});
  }
  EXPECT_EQ(Accepted(), 2U);
  EXPECT_TRUE(At(0).server().GetStatus().leader != MemberId(0));
}

TEST_P(ConcurrentChangesTest, AdditionsKeepTheQuorum) {
  Start(3);
  for (const int place : {0, 1, 2}) {
    Request(place, {.peer_urls = {"http://10.0.1." + std::to_string(place) + ":2380"}});
  }
  EXPECT_EQ(Accepted(), 2U);
  EXPECT_TRUE(At(0).server().GetStatus().leader != MemberId(0));
}

TEST_P(ConcurrentChangesTest, ARelayThatTheQuorumNeedsIsNotRemoved) {
  Start(3);
  cluster_->network.Cut(At(0).number(), At(1).number());
  cluster_->network.Cut(At(1).number(), At(0).number());
  cluster_->world.RunFor(seconds(20));
  Request(2, {.kind = ChangeKind::kRemove, .id = At(2).id()});
  EXPECT_EQ(Accepted(), 0U);
  Request(2, {.kind = ChangeKind::kRemove, .id = At(1).id()});
  EXPECT_EQ(Accepted(), 1U);
}

TEST_P(ConcurrentChangesTest, ALearnerThatTheQuorumNeedsAsARelayIsNotRemoved) {
  Start(3);
  ASSERT_NO_FATAL_FAILURE(ReplaceByLearner(2));
  cluster_->network.Cut(At(0).number(), At(1).number());
  cluster_->network.Cut(At(1).number(), At(0).number());
  cluster_->world.RunFor(seconds(20));
  Request(1, {.kind = ChangeKind::kRemove, .id = At(2).id()});
  EXPECT_EQ(Accepted(), 2U);
  EXPECT_NE(cluster_->Leader(), -1);
}

TEST_P(ConcurrentChangesTest, PromotionAdditionAndRemovalsKeepTheQuorum) {
  Start(5);
  ASSERT_NO_FATAL_FAILURE(ReplaceByLearner(4));
  Kill(3);
  Request(1, {.kind = ChangeKind::kPromote, .id = At(4).id()});
  Request(0, {.peer_urls = {"http://10.0.1.1:2380"}});
  for (const int place : {1, 2}) {
    Request(place, {.kind = ChangeKind::kRemove, .id = At(place).id()});
  }
  EXPECT_GT(Accepted(), 2U);
  EXPECT_TRUE(At(0).server().GetStatus().leader != MemberId(0));
}

INSTANTIATE_TEST_SUITE_P(Seeds, ConcurrentChangesTest, ::testing::Range(1, 5));

}  // namespace
}  // namespace mainstay::sim
