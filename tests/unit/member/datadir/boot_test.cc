// Tests the first startup of initial members and joining members, their restart, and
// --force-new-cluster. Each test runs one member, writes entries directly into its in-memory WAL,
// and uses a peer transport that delivers nothing.
#include "member/datadir/first_entries.h"
#include "raft/codec.h"
#include "tests/unit/member/harness.h"

namespace mainstay::member {
namespace {

using std::chrono::seconds;

class BootTest : public MemberTest {
 protected:
  // Appends a configuration change to the member's WAL, as if the member had received it from a
  // leader.
  void AppendConf(raft::ConfChangeType type, uint64_t id, std::string context) {
    raft::ConfChange change;
    change.type = type;
    change.node_id = MemberId(id);
    change.context = Buffer::Copy(context);
    raft::Entry entry;
    entry.type = raft::EntryType::kConfChange;
    entry.data = raft::EncodeConfChange(change);
    Append(std::move(entry));
  }
  void Append(raft::Entry entry) {
    auto& log = disk_.written;
    entry.term = log.state.term;
    entry.index = log.entries.back().index.Next();
    log.entries.push_back(std::move(entry));
    disk_.synced = log;
  }
  void CommitAll() {
    disk_.written.state.commit = disk_.written.entries.back().index;
    disk_.synced = disk_.written;
  }
  static std::string MemberJson(uint64_t id, bool is_learner = false) {
    return membership::MemberToJson({.id = MemberId(id),
                                     .peer_urls = {"http://10.0.0." + std::to_string(id) + ":2380"},
                                     .is_learner = is_learner});
  }
};

TEST_F(BootTest, InitialMembersHaveEtcdsIdsAndWaitForAQuorum) {
  options_.initial_cluster = {{"m1", {"http://127.0.0.1:12380"}},
                              {"m2", {"http://127.0.0.1:22380"}},
                              {"m3", {"http://127.0.0.1:32380"}}};
  Start();
  EXPECT_EQ(peers_.cluster, ClusterId(0x73841b4a9097c907));
  EXPECT_EQ(server_->Header().member_id, MemberId(0xddd67b312462fd7b));
  Pass(seconds(5));
  EXPECT_FALSE(server_->ready());
  EXPECT_FALSE(server_->has_leader());
  EXPECT_EQ(server_->Members()->members.size(), 3u);
  EXPECT_GT(peers_.sent, 0u) << "the member requests votes";
}

TEST_F(BootTest, JoiningMemberStartsEmptyAndKnowsItsPeers) {
  options_.initial_cluster.clear();
  options_.join = JoinedCluster{ClusterId(0xC1),
                                MemberId(3),
                                {{MemberId(1), {"http://10.0.0.1:2380"}},
                                 {MemberId(2), {"http://10.0.0.2:2380"}},
                                 {MemberId(3), {"http://10.0.0.3:2380"}}}};
  Start();
  EXPECT_EQ(peers_.cluster, ClusterId(0xC1));
  EXPECT_EQ(server_->Header().member_id, MemberId(3));
  EXPECT_EQ(peers_.known.members.size(), 3u);
  Pass(seconds(10));
  EXPECT_EQ(peers_.sent, 0u)
      << "the member's log does not make it a voter yet, so it must not campaign";
  EXPECT_TRUE(disk_.written.entries.empty());

  // Restart the member while its WAL is still empty, now with the flags that would create a new
  // cluster. The member must ignore these flags and keep the identity that it got when it joined.
  Stop();
  options_.join.reset();
  options_.initial_cluster = {{"m1", {"http://10.0.0.3:2380"}}};
  Start();
  EXPECT_EQ(server_->Header().member_id, MemberId(3));
  EXPECT_EQ(peers_.cluster, ClusterId(0xC1));
  Pass(seconds(10));
  EXPECT_FALSE(server_->has_leader()) << "the member must not form a second cluster";
  EXPECT_TRUE(disk_.written.entries.empty());
}

TEST_F(BootTest, InterruptedFirstBootStartsOver) {
  Start();
  const MemberId self = server_->Header().member_id;
  Stop();
  member_.next_backend.reset();
  disk_.written.entries.clear();
  disk_.written.state = {};
  disk_.synced = disk_.written;
  Start();
  EXPECT_TRUE(server_->ready());
  EXPECT_EQ(server_->Header().member_id, self);
}

// A store can start out with authentication enabled, for example after it was restored from the
// snapshot of an etcd cluster that uses authentication. The member must then reject clients that
// have not logged in.
TEST_F(BootTest, StoreWithAuthEnabledRequiresALogin) {
  Start();
  EXPECT_FALSE(server_->authorizer().enabled());
  Stop();
  backend::WriteBatch batch;
  backend::PutBucketEntry(batch, "auth", "authEnabled", "\1");
  backend::PutBucketEntry(batch, "auth", "authRevision", std::string_view("\0\0\0\0\0\0\0\7", 8));
  backend::PutBucketEntry(batch, "authUsers", "root",
                          auth::Encode(auth::User{"root", "", {"root"}, {}}));
  ASSERT_TRUE(member_.next_backend->Write(batch, member_.next_backend->applied()).ok());
  Start();
  ASSERT_TRUE(server_->authorizer().enabled());
  const Operation read{.access = Access::kRead, .key = "a"};
  EXPECT_EQ(server_->Authorize({}, {&read, 1}), Error::kUserEmpty);
  EXPECT_EQ(server_->Authorize({"root", 6, ""}, {&read, 1}), Error::kAuthOldRevision);
  EXPECT_EQ(server_->Authorize({"root", 7, ""}, {&read, 1}), Error::kOk);
  EXPECT_TRUE(server_->ready()) << "a member's own proposals need no login";
}

// Only one voter survives of a cluster with three voters and a learner. Restarting it with
// --force-new-cluster must remove all other members and keep the whole log.
TEST_F(BootTest, ForceNewClusterLeavesExactlyOneMemberAndTheData) {
  Start();
  const MemberId self = server_->Header().member_id;
  Put("a", "1");
  Put("a", "2");
  const int64_t revision = Revision();
  const raft::Entry last_put = disk_.written.entries.back();
  Stop();
  AppendConf(raft::ConfChangeType::kAddNode, 2, MemberJson(2));
  AppendConf(raft::ConfChangeType::kAddNode, 3, MemberJson(3));
  AppendConf(raft::ConfChangeType::kAddLearnerNode, 4, MemberJson(4, true));
  CommitAll();
  AppendConf(raft::ConfChangeType::kRemoveNode, self.value(), "");  // This must not take effect.
  // The lost members may have committed this entry without telling this member.
  Append(last_put);
  Start();
  Pass(seconds(5));
  EXPECT_EQ(server_->Members()->members.size(), 4u);
  EXPECT_FALSE(server_->has_leader());
  Stop();

  options_.force_new_cluster = true;
  Start();
  Pass(seconds(5));
  ASSERT_TRUE(server_->ready());
  ASSERT_EQ(server_->Members()->members.size(), 1u);
  EXPECT_EQ(server_->Members()->members.begin()->first, self);
  EXPECT_EQ(peers_.known.members.size(), 1u);
  EXPECT_EQ(Revision(), revision + 1) << "the last entry is kept";
  EXPECT_EQ(Get("a"), "2");
  EXPECT_EQ(Put("b", "3").error, Error::kOk);
  Stop();

  options_.force_new_cluster = false;
  Start();
  Pass(seconds(5));
  EXPECT_TRUE(server_->ready());
  EXPECT_EQ(server_->Members()->members.size(), 1u);
  EXPECT_EQ(Get("b"), "3");
}

TEST_F(BootTest, ForcedEntriesGetANewTerm) {
  Start();
  Stop();
  AppendConf(raft::ConfChangeType::kAddNode, 2, MemberJson(2));
  CommitAll();
  Start();
  Stop();
  const Term before = disk_.written.state.term;
  options_.force_new_cluster = true;
  ASSERT_EQ(Open(), Status());
  // Start the server without running its tasks. The checks below then see the state right after
  // startup, before any entry is applied.
  server_->Start();
  EXPECT_GT(disk_.synced.entries.back().term, before);
  EXPECT_EQ(peers_.known.members.size(), 1u);
  EXPECT_EQ(peers_.known.removed, std::vector{MemberId(2)});
}

TEST_F(BootTest, ForcedLearnerBecomesTheVoter) {
  options_.initial_cluster.clear();
  options_.join = JoinedCluster{ClusterId(0xC1), MemberId(4), {}};
  Start();
  Stop();
  disk_.written.state.term = Term(7);
  disk_.written.entries =
      FirstEntries({{.id = MemberId(1), .peer_urls = {"http://10.0.0.1:2380"}}});
  AppendConf(raft::ConfChangeType::kAddLearnerNode, 4, MemberJson(4, true));
  CommitAll();
  options_.force_new_cluster = true;
  Start();
  Pass(seconds(5));
  ASSERT_TRUE(server_->ready());
  const auto members = server_->Members();
  ASSERT_EQ(members->members.size(), 1u);
  EXPECT_FALSE(members->members.at(MemberId(4)).is_learner);
  EXPECT_EQ(members->members.at(MemberId(4)).peer_urls,
            std::vector<std::string>{"http://10.0.0.4:2380"});
  EXPECT_EQ(Put("k", "v").error, Error::kOk);
}

TEST_F(BootTest, RemovedMemberCannotForceItsWayBack) {
  Start();
  const MemberId self = server_->Header().member_id;
  Stop();
  AppendConf(raft::ConfChangeType::kAddNode, 2, MemberJson(2));
  AppendConf(raft::ConfChangeType::kRemoveNode, self.value(), "");
  AppendConf(raft::ConfChangeType::kAddNode, self.value(), MemberJson(self.value()));  // Refused.
  CommitAll();
  options_.force_new_cluster = true;
  const Status opened = Open();
  EXPECT_EQ(opened.code(), absl::StatusCode::kFailedPrecondition) << opened;
}

}  // namespace
}  // namespace mainstay::member
