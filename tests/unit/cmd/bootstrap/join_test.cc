// Tests the decisions of --join and --replace against a fake cluster, without waiting for real time.
#include "cmd/bootstrap/join.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <unistd.h>

#include <set>

#include "fmt/format.h"

#include "api/http/json.h"
#include "base/common/json.h"
#include "proto/etcdserverpb/rpc.pb.h"

namespace mainstay::cmd {
namespace {

using ::testing::ElementsAre;
using ::testing::HasSubstr;
using ::testing::IsEmpty;

// The cluster has the voters m1, m2 and m3, whose IDs are 1, 2 and 3. m3 is dead. Member N has the
// address 10.0.0.N. The joining member is m4.
class JoinTest : public ::testing::Test {
 protected:
  void SetUp() override {
    BeMember(4);
    config_.join_urls = {"http://10.0.0.1:2379"};
    config_.data_dir = fmt::format("{}join-{}", ::testing::TempDir(), ::getpid());
    Reset();
  }
  void TearDown() override { EXPECT_TRUE(PosixFileSystem().RemoveTree(config_.data_dir).ok()); }

  void Reset() {
    TearDown();
    members_.clear();
    changes_.clear();
    for (const uint64_t id : {1u, 2u, 3u}) {
      AddMember(id, PeerUrl(id)).set_name(fmt::format("m{}", id));
      members_.back().add_clienturls(fmt::format("http://10.0.0.{}:2379", id));
    }
  }
  static std::string PeerUrl(uint64_t host) { return fmt::format("http://10.0.0.{}:2380", host); }
  void BeMember(uint64_t host) {
    config_.name = fmt::format("m{}", host);
    config_.initial_advertise_peer_urls = {PeerUrl(host)};
  }
  etcdserverpb::Member& AddMember(uint64_t id, const std::string& url) {
    members_.emplace_back().set_id(id);
    members_.back().add_peerurls(url);
    return members_.back();
  }

  // Runs the join, and returns its error or an empty string.
  std::string JoinError() {
    const JoinTools tools{
        PosixFileSystem(),
        [this](const std::string& url, const transport::Call& call, auto) {
          return Client(url, call);
        },
        [this](const std::string& url, const transport::Call&, auto) { return Peer(url); },
        [this](std::chrono::nanoseconds) { on_pause_(++pauses_); },
        [this] { return MonoTime(std::chrono::seconds(pauses_)); }};
    const StatusOr<member::JoinedCluster> joined = JoinCluster(config_, tools);
    if (joined.ok()) {
      EXPECT_EQ(joined->self.value(), members_.back().id());
      EXPECT_EQ(joined->members.size(), members_.size());
    }
    return std::string(Message(joined.status()));
  }

  static StatusOr<transport::UrlResponse> Body(std::string text, int status = 200) {
    return transport::UrlResponse{{status, "", std::move(text)}, {}};
  }
  StatusOr<transport::UrlResponse> Peer(const std::string& url) const {
    if (!reachable_.contains(url)) {
      return Unavailable("connection refused");
    }
    return Body(version_);
  }
  StatusOr<transport::UrlResponse> Client(const std::string& url, const transport::Call& call) {
    if (url == unreachable_client_url_) {
      return Unavailable("no route to host");
    }
    if (call.path == "/metrics") {
      return Body(fmt::format("etcd_network_active_peers{{Local=\"2\",Remote=\"3\"}} {:d}\n",
                              m2_sees_m3_ && url == "http://10.0.0.2:2379"));
    }
    if (steps_until_crash_-- == 0) {
      return Crash();
    }
    const std::string action = call.path.substr(call.path.rfind('/') + 1);
    const Json request(call.body);
    // The other responses have the same JSON fields, apart from "member".
    etcdserverpb::MemberAddResponse response;
    if (action == "remove") {
      const std::string id = request["ID"].String();
      std::erase_if(members_, [&](auto& one) { return std::to_string(one.id()) == id; });
      changes_.push_back("remove " + id);
    } else if (action == "add") {
      AddMember(next_id_++, request["peerURLs"].Strings().at(0))
          .set_islearner(request["isLearner"].Bool());
      *response.mutable_member() = members_.back();
      changes_.emplace_back(members_.back().islearner() ? "add learner" : "add voter");
    }
    response.mutable_header()->set_member_id(1);
    response.mutable_members()->Add(members_.begin(), members_.end());
    return steps_until_crash_-- == 0 ? Crash()
                                     : Body(*http::BytesToJson("etcdserverpb.MemberAddResponse",
                                                               response.SerializeAsString()));
  }
  // Returns an error that ends the join at once, as a crash would.
  static StatusOr<transport::UrlResponse> Crash() { return Body("404 page not found", 404); }

  Config config_;
  std::vector<etcdserverpb::Member> members_;
  std::vector<std::string> changes_;
  std::set<std::string> reachable_{PeerUrl(1), PeerUrl(2)};
  std::string unreachable_client_url_ = "http://10.0.0.3:2379";
  std::string version_ = R"({"etcdcluster":"3.7.0"})";
  bool m2_sees_m3_ = false;
  // Counts down before and after each membership request. The join ends when it reaches 0.
  int steps_until_crash_ = -1;
  uint64_t next_id_ = 100;
  int pauses_ = 0;
  std::function<void(int)> on_pause_ = [](int) {};
};

TEST_F(JoinTest, NeverRemovesADeadVoterWithoutReplace) {
  EXPECT_EQ(JoinError(), "");
  EXPECT_THAT(changes_, ElementsAre("add learner"));
}

TEST_F(JoinTest, ANewerClusterStaysUnchangedAndTheErrorNamesTheDowngrade) {
  version_ = R"({"etcdcluster":"3.8.0"})";
  EXPECT_THAT(JoinError(), HasSubstr("downgrade enable 3.7"));
  EXPECT_THAT(changes_, IsEmpty());
}

TEST_F(JoinTest, AClusterWithEtcd34StaysUnchanged) {
  for (const char* version : {R"({"etcdserver":"3.4.16","etcdcluster":"3.0.0"})",
                              R"({"etcdserver":"3.5.21","etcdcluster":"3.4.0"})"}) {
    version_ = version;
    EXPECT_THAT(JoinError(), HasSubstr("etcd 3.4 or older")) << version;
    EXPECT_THAT(changes_, IsEmpty());
  }
  version_ = R"({"etcdserver":"3.5.0","etcdcluster":"3.0.0"})";
  EXPECT_EQ(JoinError(), "");
}

TEST_F(JoinTest, AReplacementContinuesAfterACrashAtAnyStep) {
  config_.replace = "m3";
  for (const uint64_t host : {3u, 4u}) {
    BeMember(host);
    for (int step = 0; step < 6; ++step) {
      SCOPED_TRACE(fmt::format("m{} crashes at step {}", host, step));
      Reset();
      steps_until_crash_ = step;
      EXPECT_THAT(JoinError(), HasSubstr("404"));
      ASSERT_EQ(JoinError(), "");
      ASSERT_EQ(members_.size(), 3u);
      EXPECT_EQ(changes_.front(), "remove 3");
      EXPECT_EQ(changes_.back(), "add learner");
      EXPECT_EQ(members_.back().peerurls(0), PeerUrl(host));
    }
  }
}

TEST_F(JoinTest, RefusesToReplaceAMemberThatOnlyAnotherVoterReaches) {
  config_.replace = "m3";
  m2_sees_m3_ = true;
  EXPECT_THAT(JoinError(), HasSubstr("member m3 (3) is alive"));
  EXPECT_THAT(changes_, IsEmpty());
}

TEST_F(JoinTest, DoesNotReplaceAMemberThatIsOnlyRestarting) {
  config_.replace = "m3";
  on_pause_ = [this](int pauses) {
    if (pauses == 29) {
      reachable_.insert(PeerUrl(3));
    }
  };
  EXPECT_THAT(JoinError(), HasSubstr("member m3 (3) is alive"));
  EXPECT_THAT(changes_, IsEmpty());
}

TEST_F(JoinTest, OneOfThreeVotersCannotDeclareAMemberDead) {
  config_.replace = "m3";
  unreachable_client_url_ = "http://10.0.0.2:2379";
  EXPECT_THAT(JoinError(), HasSubstr("only 1 of 3 voters"));
  EXPECT_THAT(changes_, IsEmpty());
}

TEST_F(JoinTest, WaitsForConnectionsToADeadMemberToTimeOut) {
  config_.replace = "m3";
  m2_sees_m3_ = true;
  on_pause_ = [this](int pauses) { m2_sees_m3_ = pauses < 5; };
  EXPECT_EQ(JoinError(), "");
  EXPECT_THAT(changes_, ElementsAre("remove 3", "add learner"));
}

TEST_F(JoinTest, ARefusedReplacementDoesNotRemoveTheMemberWhenItRestarts) {
  config_.replace = "m3";
  reachable_.insert(PeerUrl(3));
  EXPECT_THAT(JoinError(), HasSubstr("is alive"));
  reachable_.erase(PeerUrl(3));
  EXPECT_THAT(JoinError(), HasSubstr("was alive at an earlier start"));
  EXPECT_THAT(changes_, IsEmpty());
  ASSERT_TRUE(PosixFileSystem().Remove(config_.data_dir + "/member/replace.refused").ok());
  EXPECT_EQ(JoinError(), "");
}

TEST_F(JoinTest, RemovesNobodyIfTheJoinCannotWork) {
  config_.replace = "m9";
  EXPECT_THAT(JoinError(), HasSubstr("has no member m9"));
  config_.replace = "m3";
  BeMember(2);
  EXPECT_THAT(JoinError(), HasSubstr("m2 (2) already has this member's peer URL"));
  BeMember(4);
  reachable_.clear();
  EXPECT_THAT(JoinError(), HasSubstr("gave up after 300 attempts: no peer URL"));
  EXPECT_THAT(changes_, IsEmpty());
}

TEST_F(JoinTest, RemovesALearnerThatNeverStartedAfterAGracePeriod) {
  AddMember(9, PeerUrl(9)).set_islearner(true);
  EXPECT_EQ(JoinError(), "");
  EXPECT_THAT(changes_, ElementsAre("remove 9", "add learner"));
  EXPECT_EQ(pauses_, 29);
}

TEST_F(JoinTest, KeepsADeadLearnerThatHasStarted) {
  AddMember(9, PeerUrl(9)).set_islearner(true);
  members_.back().set_name("m9");
  EXPECT_THAT(JoinError(), HasSubstr("learner m9 (9) is down"));
  EXPECT_THAT(changes_, IsEmpty());
}

TEST_F(JoinTest, WaitsWithoutLimitForALearnerThatIsCatchingUp) {
  AddMember(9, PeerUrl(9)).set_islearner(true);
  reachable_.insert(PeerUrl(9));
  on_pause_ = [this](int pauses) { members_.back().set_islearner(pauses < 400); };
  EXPECT_EQ(JoinError(), "");
  EXPECT_THAT(changes_, ElementsAre("add learner"));
  EXPECT_EQ(pauses_, 400);
}

}  // namespace
}  // namespace mainstay::cmd
