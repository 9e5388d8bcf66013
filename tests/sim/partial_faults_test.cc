// Tests the model of TCP streams, a case that it has found, and that the RequestChecker can fail.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "member/context/context.h"
#include "tests/sim/cluster.h"
#include "tests/sim/requests.h"
#include "tests/sim/streams.h"

namespace mainstay::sim {
namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;

class StreamsTest : public ::testing::Test {
 protected:
  std::optional<Streams::Passage> Append(size_t bytes) {
    return streams_.Send(0, 1, streams_.ChannelFor(0, 1, true), bytes);
  }

  World world_{1};
  int closed_ = 0;
  Streams streams_{world_, [this](int, int, bool open) { closed_ += open ? 0 : 1; }};
};

TEST_F(StreamsTest, AShortInterruptionOnlyDelaysMessages) {
  streams_.AddFault(0, 1, {.lost_percent = 100}, milliseconds(300));
  const Span first = Append(1).value().delay;
  EXPECT_GE(first, milliseconds(600));
  world_.RunFor(milliseconds(400));
  EXPECT_GE(world_.now() + Append(1).value().delay, first);
  world_.RunFor(seconds(5));
  EXPECT_EQ(closed_, 0);
}

TEST_F(StreamsTest, ALargeMessageStallsOnlyItsOwnStream) {
  streams_.AddFault(0, 1, {.bytes_max = 100}, seconds(60));
  EXPECT_TRUE(Append(100));
  EXPECT_FALSE(Append(101));
  EXPECT_FALSE(Append(1));
  EXPECT_TRUE(streams_.Send(0, 1, transport::Channel::kMessages, 1));
  world_.RunFor(seconds(2));
  EXPECT_EQ(closed_, 1);
  EXPECT_TRUE(Append(1));
}

TEST_F(StreamsTest, AResetLosesWhatIsInFlight) {
  const Streams::Passage passage = Append(1).value();
  EXPECT_FALSE(streams_.Lost(0, 1, passage));
  streams_.Reset(0, 1);
  world_.RunFor(seconds(1));
  EXPECT_TRUE(streams_.Lost(0, 1, passage));
  EXPECT_NE(streams_.OpenSince(0, 1), kNever);
}

TEST_F(StreamsTest, ABlockedPortStopsOnlyTheConnectionsOfOneDialer) {
  streams_.AddFault(1, 0, {.blocks_dials = true}, seconds(60));
  world_.RunFor(seconds(2));
  EXPECT_EQ(streams_.OpenSince(0, 1), kNever);
  EXPECT_NE(streams_.OpenSince(1, 0), kNever);
  EXPECT_FALSE(streams_.Request(1, 0, 1));
  EXPECT_TRUE(Append(1));
}

// Followers whose timers were restarted by late heartbeats would otherwise wait for up to 2 s more.
TEST(Abdication, ALeaderThatLostItsQuorumSaysSoWhenTheNetworkReturns) {
  Cluster cluster(1, {});
  cluster.StartAll();
  cluster.world.RunFor(seconds(10));
  const int leader = cluster.Leader();
  for (int from = 0; from < 3; ++from) {
    cluster.network.Cut(from, (from + 1) % 3);
    cluster.network.Cut(from, (from + 2) % 3);
  }
  cluster.world.RunFor(seconds(3));
  bool told = false;
  cluster.network.SetTap([&](int from, int, const raft::Message& message, bool arrives) {
    told = told || (arrives && from == leader && message.type == raft::MessageType::kTimeoutNow);
  });
  cluster.network.Heal(leader, (leader + 1) % 3);
  cluster.network.Heal(leader, (leader + 2) % 3);
  cluster.world.RunFor(milliseconds(200));
  cluster.network.SetTap(nullptr);
  EXPECT_TRUE(told);
}

// The request deletes a missing key, so it leaves no trace in the store.
class RequestCheckerTest : public ::testing::Test {
 protected:
  RequestCheckerTest() {
    cluster_.StartAll();
    cluster_.world.RunFor(seconds(10));
    Node& node = *cluster_.nodes[cluster_.Leader() == 0 ? 1 : 0];
    member::Proposal proposal{.kind = member::RequestKind::kDeleteRange,
                              .request = Buffer::Copy(DeleteBytes("missing")),
                              .responder = member::Responder::Calling([](member::Reply&&) {})};
    key_ =
        cluster_.requests.OnSubmitted(node.id(), node.clock().WallNow(), proposal.request.view());
    node.server().Propose({&proposal, 1});
  }
  void ExpectViolation(const char* text) {
    cluster_.world.RunFor(seconds(1));
    EXPECT_THAT(cluster_.world.violations(), ::testing::Contains(::testing::HasSubstr(text)));
  }

  Cluster cluster_{1, {}};
  RequestChecker::Key key_;
};

TEST_F(RequestCheckerTest, FindsARequestThatIsAppliedAfterItsRefusal) {
  cluster_.requests.OnRefused(key_);
  ExpectViolation("refused, but applied");
}

TEST_F(RequestCheckerTest, FindsARequestThatIsRefusedAfterItWasApplied) {
  cluster_.world.RunFor(seconds(1));
  ASSERT_FALSE(cluster_.world.failed());
  cluster_.requests.OnRefused(key_);
  ExpectViolation("refused, but applied");
}

TEST_F(RequestCheckerTest, FindsARequestThatIsAppliedTwice) {
  cluster_.network.SetTap([this](int from, int, const raft::Message& message, bool arrives) {
    if (arrives && message.type == raft::MessageType::kProp && message.term != Term(0)) {
      const raft::Message unstamped{
          .type = message.type, .to = message.to, .from = message.from, .entries = message.entries};
      cluster_.nodes[static_cast<size_t>(from)]->server().context().peers.Send({unstamped});
    }
  });
  ExpectViolation("applied twice");
}

}  // namespace
}  // namespace mainstay::sim
