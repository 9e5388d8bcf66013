// Tests that a revision read on one member ends the wait of a watch on another member.
#include "member/server/read_relay.h"
#include "proto/etcdserverpb/rpc.pb.h"
#include "tests/unit/member/cluster_harness.h"

namespace mainstay::member {
namespace {

constexpr uint32_t kApiServerHost = 7;

// Keeps the revision of the newest response.
class NewestRevision : public watch::StreamSink {
 public:
  void Send(BufferChain body) override {
    etcdserverpb::WatchResponse response;
    ASSERT_TRUE(response.ParseFromString(body.ToString()));
    revision = response.header().revision();
  }
  void Fail(Error) override {}
  int64_t revision = 0;
};

// Member 1 holds the API server's watch of the pods.
class ClusterReadsTest : public ClusterTest {
 protected:
  void SetUp() override {
    StartReadyCluster(3);
    stream_ = *At(1).hub().OpenStream(sink_of_watch_, {.owner = 1, .host = kApiServerHost});
    ASSERT_TRUE(At(1).hub().Create(
        stream_, {.key = "/pods/", .range_end = "/pods0", .progress_notify = true}));
    RequestProgress();
  }
  // Also waits until the rounds have ended.
  void RequestProgress() {
    ASSERT_TRUE(At(1).hub().Progress(stream_));
    Pass(std::chrono::seconds(2));
  }
  // Writes to another resource, and reads that revision on member `i`. Returns true if the watch
  // then knows it.
  bool ReadIsFollowedUp(int i, std::string_view key = "/pods", uint32_t host = kApiServerHost) {
    const int64_t revision = Put(i, "/nodes/a", "").revision;
    is_wanted_ = At(i).OnRevisionRead(2, {watch::TopicOf(host, key), revision});
    Run();
    return sink_of_watch_->revision == revision;
  }

  const std::shared_ptr<NewestRevision> sink_of_watch_ = std::make_shared<NewestRevision>();
  watch::StreamId stream_;
  bool is_wanted_ = false;
};

TEST_F(ClusterReadsTest, OnlyTheWatchersOwnReadsArePassedOn) {
  for (const int i : {2, 3, 2}) {
    EXPECT_TRUE(ReadIsFollowedUp(i));
    EXPECT_TRUE(is_wanted_);
    EXPECT_FALSE(ReadIsFollowedUp(i, "/nodes"));
    EXPECT_FALSE(is_wanted_);
    EXPECT_FALSE(ReadIsFollowedUp(i, "/pods", kApiServerHost + 1));
    EXPECT_FALSE(is_wanted_);
  }
}

TEST_F(ClusterReadsTest, AReadDuringAnOpenCallTravelsInTheNext) {
  const int64_t first = Put(2, "/nodes/a", "").revision;
  const int64_t second = Put(2, "/nodes/a", "").revision;
  const watch::ReadTopic topic = watch::TopicOf(kApiServerHost, "/pods");
  // The last revision does not exist yet, so only the read of it can cause its notification.
  for (const int64_t revision : {first, second, second + 1}) {
    EXPECT_TRUE(At(2).OnRevisionRead(2, {topic, revision}));
  }
  Run();
  EXPECT_EQ(sink_of_watch_->revision, second);
  ASSERT_EQ(Put(1, "/nodes/a", "").revision, second + 1);
  EXPECT_EQ(sink_of_watch_->revision, second + 1);
}

TEST_F(ClusterReadsTest, AMemberThatHasForgottenTheTopicIsAskedAgain) {
  Pass(ReadRelay::kWantedFor);
  EXPECT_FALSE(ReadIsFollowedUp(2));
  RequestProgress();
  EXPECT_TRUE(ReadIsFollowedUp(2));

  Stop(2);
  Open(2);
  ASSERT_TRUE(PassUntil(std::chrono::seconds(10), [&] { return Leader() != 0 && AllReady(); }));
  EXPECT_FALSE(ReadIsFollowedUp(2));
  RequestProgress();
  EXPECT_TRUE(ReadIsFollowedUp(2));
}

TEST_F(ClusterReadsTest, NothingIsPassedToAMemberAfterAFailedCall) {
  Stop(1);
  Pass(std::chrono::seconds(5));
  EXPECT_FALSE(ReadIsFollowedUp(2));
  EXPECT_TRUE(is_wanted_);
  Pass(std::chrono::seconds(2));
  EXPECT_FALSE(ReadIsFollowedUp(2));
  EXPECT_FALSE(is_wanted_);
}

}  // namespace
}  // namespace mainstay::member
