// Goal: members come, vote, move and go as etcd lets them, and refusals have etcd's names (grpc-api
// 5.1, operations 2.9; cases C40, C43, C44). Method: whole members on one clock, links in memory.
#include <gmock/gmock.h>

#include "fmt/format.h"

#include "store/membership/member.h"
#include "tests/unit/member/cluster_harness.h"

namespace mainstay::server {
namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;
using Kind = MemberChange::Kind;

class ClusterMembersTest : public ClusterTest {
 protected:
  void Begin3() {
    StartCluster(3);
    ASSERT_TRUE(PassUntil(seconds(5), [&] { return Leader() != 0 && AllReady(); }));
    Pass(seconds(6));  // the members count as healthy after 5 s
  }
  Reply Add(int asked, int url, bool is_learner = false) {
    return Change(asked,
                  {.kind = Kind::kAdd, .peer_urls = {PeerUrl(url)}, .is_learner = is_learner});
  }
  Reply Remove(int asked, MemberId id) { return Change(asked, {.kind = Kind::kRemove, .id = id}); }
  Reply Promote(int asked, MemberId id) {
    return Change(asked, {.kind = Kind::kPromote, .id = id});
  }
  static const membership::View& ViewOf(const Reply& reply) {
    return *std::get<MembersResult>(reply.body).members;
  }
  static MemberId ChangedBy(const Reply& reply) {
    return std::get<MembersResult>(reply.body).changed;
  }
  std::vector<MemberId> Voters(int i) { return At(i).Members()->Voters(); }
  void ExpectRefusalNames(const Reply& reply, Error error, int down) {
    ASSERT_EQ(reply.error, error);
    EXPECT_THAT(std::get<ErrorDetail>(reply.body).text,
                ::testing::HasSubstr(
                    fmt::format("member m{} ({:x}) is not responding", down, IdOf(down).value())));
  }
  // Adds member 4 as a learner, and waits until it serves.
  MemberId StartLearner() {
    const MemberId id = ChangedBy(Add(1, 4, /*is_learner=*/true));
    Join(4, id);
    EXPECT_TRUE(PassUntil(seconds(5), [&] { return At(4).ready(); }));
    return id;
  }
};

TEST_F(ClusterMembersTest, AddedMemberHasEtcdsIdAndJoins) {
  Begin3();
  const int asked = Follower();
  const auto unix_s = std::chrono::duration_cast<std::chrono::seconds>(clock_.WallNow()).count();
  const Reply added = Add(asked, 4);
  ASSERT_EQ(added.error, Error::kOk);
  const MemberId id = ChangedBy(added);
  EXPECT_EQ(id, membership::ComputeMemberId({PeerUrl(4)}, "", unix_s));
  const membership::Member* member = ViewOf(added).Find(id);
  ASSERT_NE(member, nullptr);
  EXPECT_EQ(*member, (membership::Member{.id = id, .peer_urls = {PeerUrl(4)}}));
  Join(4, id);
  ASSERT_TRUE(PassUntil(seconds(5), [&] { return At(4).ready(); }));
  EXPECT_EQ(At(asked).Members()->Find(id)->name, "m4");
  EXPECT_EQ(Put(4, "k", "v").error, Error::kOk);
}

TEST_F(ClusterMembersTest, AddingIsRefusedWhereItEndangersTheQuorum) {
  StartCluster(3);
  ASSERT_TRUE(PassUntil(seconds(5), [&] { return Leader() != 0 && AllReady(); }));
  // Not yet connected for 5 s.
  EXPECT_EQ(Add(1, 4).error, Error::kUnhealthy);
  Pass(seconds(6));
  EXPECT_EQ(Change(1, {.kind = Kind::kAdd, .peer_urls = {"127.0.0.1:1"}}).error,
            Error::kMemberBadUrls);
  EXPECT_EQ(Change(1, {.kind = Kind::kAdd}).error, Error::kMemberBadUrls);
  EXPECT_EQ(Add(1, 2).error, Error::kPeerUrlExist);
  EXPECT_EQ(Add(1, 4).error, Error::kOk);
  // Three of four are started, and three are the quorum of five.
  EXPECT_EQ(Add(1, 5).error, Error::kOk);
  EXPECT_EQ(Add(1, 6).error, Error::kMemberNotEnoughStarted);
}

TEST_F(ClusterMembersTest, OneMemberMayAlwaysBecomeTwo) {
  StartCluster(1);
  ASSERT_TRUE(PassUntil(seconds(5), [&] { return Leader() != 0 && AllReady(); }));
  const Reply added = Add(1, 2);
  ASSERT_EQ(added.error, Error::kOk);
  Join(2, ChangedBy(added));
  ASSERT_TRUE(PassUntil(seconds(5), [&] { return At(2).ready(); }));
  EXPECT_EQ(Put(2, "k", "v").error, Error::kOk);
}

// Case C40.
TEST_F(ClusterMembersTest, LearnerStaysOneUntilItIsPromoted) {
  Begin3();
  const Reply added = Add(1, 4, /*is_learner=*/true);
  ASSERT_EQ(added.error, Error::kOk);
  const MemberId id = ChangedBy(added);
  EXPECT_EQ(Promote(1, id).error, Error::kLearnerNotReady);  // it holds nothing yet
  EXPECT_EQ(Promote(2, id).error, Error::kLearnerNotReady);
  EXPECT_EQ(Promote(3, id).error, Error::kLearnerNotReady);
  EXPECT_EQ(Add(2, 5, /*is_learner=*/true).error, Error::kTooManyLearners);
  Join(4, id);
  ASSERT_TRUE(PassUntil(seconds(5), [&] { return At(4).ready(); }));
  EXPECT_TRUE(At(4).is_learner());
  const Reply updated = Change(3, {.kind = Kind::kUpdate, .id = id, .peer_urls = {PeerUrl(14)}});
  ASSERT_EQ(updated.error, Error::kOk);
  EXPECT_TRUE(ViewOf(updated).Find(id)->is_learner);
  EXPECT_EQ(ViewOf(updated).Find(id)->peer_urls, std::vector<std::string>{PeerUrl(14)});
  Pass(seconds(1));
  for (int i = 1; i <= 4; ++i) {
    EXPECT_TRUE(At(i).Members()->Find(id)->is_learner);
  }
  const Reply promoted = Promote(Follower(), id);
  ASSERT_EQ(promoted.error, Error::kOk);
  EXPECT_FALSE(ViewOf(promoted).Find(id)->is_learner);
  EXPECT_EQ(Promote(Follower(), id).error, Error::kMemberNotLearner);
  EXPECT_EQ(Promote(Leader(), id).error, Error::kMemberNotLearner);
  EXPECT_EQ(Promote(Follower(), MemberId(99)).error, Error::kMemberNotFound);
  EXPECT_EQ(Promote(Leader(), MemberId(99)).error, Error::kMemberNotFound);
  Pass(seconds(1));
  EXPECT_FALSE(At(4).is_learner());
  // Over a restart too.
  Stop(4);
  Open(4);
  ASSERT_TRUE(PassUntil(seconds(5), [&] { return At(4).ready(); }));
  EXPECT_FALSE(At(4).Members()->Find(id)->is_learner);
}

TEST_F(ClusterMembersTest, RemovedMemberEndsAndDoesNotStartAgain) {
  Begin3();
  const int gone = Follower();
  const MemberId id = IdOf(gone);
  const int asked = Leader();
  EXPECT_EQ(Remove(asked, MemberId(99)).error, Error::kMemberNotFound);
  ASSERT_EQ(Remove(asked, id).error, Error::kOk);
  EXPECT_EQ(Voters(asked).size(), 2u);
  EXPECT_TRUE(PassUntil(seconds(3), [&] { return WasRemoved(nodes_.at(gone)->fatal); }));
  EXPECT_EQ(Remove(asked, id).error, Error::kMemberNotFound);  // once and for all
  Stop(gone);
  const Status again = TryOpen(gone);
  if (again.ok()) {  // the store did not get so far, but the log did
    EXPECT_TRUE(PassUntil(seconds(3), [&] { return WasRemoved(nodes_.at(gone)->fatal); }));
    EXPECT_FALSE(At(gone).ready());
  } else {
    EXPECT_TRUE(WasRemoved(again));
  }
  EXPECT_EQ(Put(asked, "k", "v").error, Error::kOk);
}

TEST_F(ClusterMembersTest, MemberRemovedWhileItWasDownIsToldByTheOthers) {
  Begin3();
  const int gone = Follower();
  const MemberId id = IdOf(gone);
  Stop(gone);
  ASSERT_EQ(Remove(Leader(), id).error, Error::kOk);
  Open(gone);
  EXPECT_TRUE(PassUntil(seconds(10), [&] { return WasRemoved(nodes_.at(gone)->fatal); }));
  EXPECT_FALSE(At(gone).ready());
}

TEST_F(ClusterMembersTest, LeaderThatIsRemovedHandsOverFirst) {
  for (const bool ask_the_leader : {true, false}) {
    SCOPED_TRACE(ask_the_leader);
    nodes_.clear();
    SetUp();
    Begin3();
    const int old = Leader();
    const int other = Follower();
    const uint64_t removal = Begin([&](Responder to) {
      At(ask_the_leader ? old : other)
          .ChangeMembers({.kind = Kind::kRemove, .id = IdOf(old)}, std::move(to));
    });
    // Less than an election timeout for all of it.
    EXPECT_EQ(Await(removal, milliseconds(500)).error, Error::kOk);
    EXPECT_TRUE(PassUntil(milliseconds(100), [&] { return Leader() != 0 && Leader() != old; }));
    EXPECT_EQ(Await(StartPut(other, "k", "v"), milliseconds(100)).error, Error::kOk);
    TearDown();
  }
}

TEST_F(ClusterMembersTest, RemovalIsRefusedWhereItEndangersTheQuorum) {
  Begin3();
  Stop(3);
  Pass(seconds(6));
  const int other = Leader() == 1 ? 2 : 1;
  // Two of three are up: one of them must stay, so that the quorum of two is there.
  EXPECT_EQ(Remove(Leader(), IdOf(other)).error, Error::kUnhealthy);
  EXPECT_EQ(Remove(Leader(), IdOf(3)).error, Error::kOk);
}

// The connections of a frozen member stay open in this network.
TEST_F(ClusterMembersTest, FrozenMemberDoesNotCountTowardsTheQuorumOfAChange) {
  Begin3();
  const int leader = Leader();
  const int frozen = Follower();
  Freeze(frozen);
  const int follower = Follower();
  for (const int asked : {leader, follower}) {
    ExpectRefusalNames(Remove(asked, IdOf(follower)), Error::kUnhealthy, frozen);
    ExpectRefusalNames(Remove(asked, IdOf(leader)), Error::kUnhealthy, frozen);
    ExpectRefusalNames(Add(asked, 4), Error::kUnhealthy, frozen);
  }
  EXPECT_EQ(Remove(follower, IdOf(frozen)).error, Error::kOk);
  EXPECT_EQ(Put(leader, "k", "v").error, Error::kOk);
}

TEST_F(ClusterMembersTest, FrozenLeaderCanBeRemovedAtOnce) {
  Begin3();
  const int frozen = Leader();
  Freeze(frozen);
  EXPECT_EQ(Remove(Follower(), IdOf(frozen)).error, Error::kOk);
}

TEST_F(ClusterMembersTest, FrozenLearnerIsNotPromoted) {
  Begin3();
  const MemberId id = StartLearner();
  Freeze(4);
  for (int asked = 1; asked <= 3; ++asked) {
    ExpectRefusalNames(Promote(asked, id), Error::kLearnerNotReady, 4);
  }
  Thaw(4);
  Freeze(Follower());
  EXPECT_EQ(Promote(Leader(), id).error, Error::kOk) << "three of four are a quorum";
}

TEST_F(ClusterMembersTest, LeadershipIsNotOfferedToAMemberThatIsDown) {
  Begin3();
  const int down = Follower();
  Stop(down);
  const uint64_t move =
      Begin([&](Responder to) { At(Leader()).MoveLeader(IdOf(down), std::move(to)); });
  EXPECT_EQ(Await(StartPut(Leader(), "k", "v"), milliseconds(100)).error, Error::kOk);
  ExpectRefusalNames(Await(move), Error::kLeaderTransferTimeout, down);
}

TEST_F(ClusterMembersTest, HandOverPassesOverASuccessorThatHasJustFrozen) {
  for (const int offset : {0, 1}) {  // either follower may be the first choice
    SetUp();
    Begin3();
    const int old = Leader();
    const int frozen = (old + offset) % 3 + 1;
    Freeze(frozen);
    std::optional<bool> handed_over;
    At(old).HandOver([&](bool done) { handed_over = done; });
    ASSERT_TRUE(PassUntil(seconds(3), [&] { return handed_over.has_value(); }));
    EXPECT_TRUE(*handed_over) << offset;
    Thaw(frozen);
    TearDown();
    nodes_.clear();
  }
}

// With etcd the second one waits until its client gives up.
// Found by the simulator: with an old note a member without a store asks nobody who is still there.
TEST_F(ClusterMembersTest, WhoTheMembersAreIsNotedAgainAfterAFailure) {
  Begin3();
  const std::string note = nodes_.at(1)->options.data_dir + "/member/members.copy";
  const std::string in_the_way = note + ".tmp";
  ASSERT_TRUE(PosixFileSystem().MakeDirs(in_the_way).ok());
  ASSERT_EQ(Add(1, 9, /*is_learner=*/true).error, Error::kOk);
  const auto noted = [&] {
    const StatusOr<std::string> text = ReadWholeFile(PosixFileSystem(), note, 1 << 20);
    return text.ok() && text->find(PeerUrl(9)) != std::string::npos;
  };
  Pass(seconds(3));
  EXPECT_FALSE(noted());
  ASSERT_TRUE(PosixFileSystem().RemoveTree(in_the_way).ok());
  Pass(seconds(12));
  EXPECT_TRUE(noted());
}

TEST_F(ClusterMembersTest, TwoChangesAtOnceBothComeThrough) {
  Begin3();
  std::vector<uint64_t> calls;
  for (int i = 1; i <= 3; ++i) {
    calls.push_back(Begin([&](Responder to) {
      At(i).ChangeMembers({.kind = Kind::kUpdate, .id = IdOf(i), .peer_urls = {PeerUrl(10 + i)}},
                          std::move(to));
    }));
  }
  for (const uint64_t call : calls) {
    EXPECT_EQ(Await(call, seconds(2)).error, Error::kOk);
  }
  Pass(seconds(1));
  for (int i = 1; i <= 3; ++i) {
    for (int j = 1; j <= 3; ++j) {
      EXPECT_EQ(At(i).Members()->Find(IdOf(j))->peer_urls,
                std::vector<std::string>{PeerUrl(10 + j)});
    }
  }
}

// Case C43: members come, vote, go and come back under the same name and address, in any order,
// with restarts of all in between; every member's list is the model's at all times.
TEST_F(ClusterMembersTest, ListsFollowTheModelThroughAnyOrderOfChanges) {
  Begin3();
  std::map<MemberId, bool> model;  // id -> is it a learner
  for (int i = 1; i <= 3; ++i) {
    model[IdOf(i)] = false;
  }
  std::set<MemberId> gone;
  SeededRandom random(43);
  for (int round = 0; round < 40; ++round) {
    SCOPED_TRACE(round);
    const int slot = 4 + static_cast<int>(random.Next64() % 2);
    const bool there = nodes_.contains(slot);
    const uint64_t dice = random.Next64() % 4;
    if (!there) {
      const bool learner = dice % 2 == 0;
      const Reply added = Add(Follower(), slot, learner);
      if (added.error == Error::kTooManyLearners) {
        continue;
      }
      ASSERT_EQ(added.error, Error::kOk);
      EXPECT_FALSE(gone.contains(ChangedBy(added)));
      model[ChangedBy(added)] = learner;
      Join(slot, ChangedBy(added));
      ASSERT_TRUE(PassUntil(seconds(10), [&] { return At(slot).ready(); }));
    } else if (model.at(IdOf(slot)) && dice != 0) {
      ASSERT_EQ(Promote(1, IdOf(slot)).error, Error::kOk);
      model[IdOf(slot)] = false;
    } else {
      const MemberId id = IdOf(slot);
      ASSERT_EQ(Remove(1, id).error, Error::kOk);
      ASSERT_TRUE(PassUntil(seconds(10), [&] { return WasRemoved(nodes_.at(slot)->fatal); }));
      Stop(slot);
      nodes_.erase(slot);
      ASSERT_TRUE(PosixFileSystem().RemoveTree(root_ + "/" + NameOf(slot)).ok());
      model.erase(id);
      gone.insert(id);
    }
    if (round % 5 == 4) {
      for (const auto& [i, node] : nodes_) {
        Stop(i);
      }
      for (const auto& [i, node] : nodes_) {
        Open(i);
      }
      ASSERT_TRUE(PassUntil(seconds(10), [&] { return Leader() != 0 && AllReady(); }));
    }
    Pass(seconds(6));
    for (const auto& [i, node] : nodes_) {
      std::map<MemberId, bool> listed;
      for (const auto& [id, member] : At(i).Members()->members) {
        listed[id] = member.is_learner;
      }
      ASSERT_EQ(listed, model) << "member " << i;
    }
  }
  EXPECT_GT(gone.size(), 5u);
}

// Case C44.
TEST_F(ClusterMembersTest, AlarmsLeaveWithTheirMember) {
  Begin3();
  const int gone = Follower();
  etcdserverpb::AlarmRequest raise;
  raise.set_action(etcdserverpb::AlarmRequest::ACTIVATE);
  raise.set_memberid(IdOf(gone).value());
  raise.set_alarm(etcdserverpb::NOSPACE);
  Await(Propose(gone, RequestKind::kAlarm, raise.SerializeAsString()));
  EXPECT_EQ(Put(Leader(), "k", "v").error, Error::kNoSpace);
  ASSERT_EQ(Remove(Leader(), IdOf(gone)).error, Error::kOk);
  EXPECT_EQ(Put(Leader(), "k", "v").error, Error::kOk);
  EXPECT_TRUE(At(Leader()).GetStatus().alarms.empty());
}

// ---- what members ask each other; bodies and texts of a running etcd 3.7.1

class PeerCallsTest : public ClusterMembersTest {
 protected:
  transport::CallResponse Call(int i, transport::Call call) {
    std::optional<transport::CallResponse> answer;
    PeerCalls(static_cast<Member&>(At(i)))
        .Answer(raft::kNoMember, call, [&](transport::CallResponse a) { answer = std::move(a); });
    EXPECT_TRUE(PassUntil(seconds(10), [&] { return answer.has_value(); }));
    return *std::move(answer);
  }
};

TEST_F(PeerCallsTest, AnswersAreEtcds) {
  StartCluster(1);
  ASSERT_TRUE(PassUntil(seconds(5), [&] { return Leader() != 0 && AllReady(); }));
  Pass(seconds(1));
  struct Row {
    transport::Call call;
    int status;
    std::string type;
    std::string body;
  };
  const std::string text = "text/plain; charset=utf-8";
  const std::string json = "application/json";
  const std::string member = std::to_string(IdOf(1).value());
  const Row rows[] = {
      {{"GET", "/version"},
       200,
       json,
       R"({"etcdserver":"3.7.4","etcdcluster":"3.7.0","storage":"3.7.0"})"},
      {{"GET", "/members"},
       200,
       json,
       R"([{"id":)" + member +
           R"(,"peerURLs":["http://127.0.0.1:2381"],"name":"m1","clientURLs":["http://127.0.0.1:12381"]}])" +
           "\n"},
      {{"GET", "/downgrade/enabled"}, 200, "text/plain", "false"},
      {{"GET", "/nothing"}, 404, text, "404 page not found\n"},
      {{"GET", "/members/"}, 404, text, "404 page not found\n"},
      {{"POST", "/members"}, 405, text, "Method Not Allowed\n"},
      {{"GET", "/leases"}, 405, text, "Method Not Allowed\n"},
      {{"GET", "/members/promote/1"}, 405, text, "Method Not Allowed\n"},
      {{"POST", "/members/promote/1"}, 404, text, "membership: ID not found\n"},
      {{"POST", "/members/promote/x"}, 404, text, "member x not found in cluster\n"},
      {{"POST", "/members/promote/" + member},
       412,
       text,
       "membership: can only promote a learner member\n"},
      {{"POST", "/leases"}, 404, text, "lease not found\n"},
      {{"POST", "/leases", "", "\x08"}, 400, text, "error unmarshalling request\n"},
      {{"POST", "/leases", "", std::string(65537, 'x')}, 413, text, "request body too large\n"},
      {{"GET", "/members/hashkv", "", R"({"revision":0})"},
       200,
       json,
       R"({"header":{"revision":1},"hash":1084519789,"compact_revision":-1,"hash_revision":1})"},
      {{"GET", "/members/hashkv", "", R"({"revision":99})"},
       400,
       text,
       "mvcc: required revision is a future revision\n"},
      {{"GET", "/members/hashkv", "", ""}, 400, text, "error unmarshalling request\n"},
  };
  for (const Row& row : rows) {
    SCOPED_TRACE(row.call.method + " " + row.call.path + " " + row.call.body.substr(0, 20));
    const transport::CallResponse answer = Call(1, row.call);
    EXPECT_EQ(answer.status, row.status);
    EXPECT_EQ(answer.content_type, row.type);
    EXPECT_EQ(answer.body, row.body);
  }
}

TEST_F(PeerCallsTest, FollowerDoesNotPassLeaseCallsOn) {
  Begin3();
  ASSERT_EQ(Grant(1, 60, 7).error, Error::kOk);
  const transport::Call renew{"POST", "/leases", "application/protobuf", "\x08\x07"};
  EXPECT_EQ(Call(Leader(), renew).status, 200);
  EXPECT_EQ(Call(Leader(), renew).body, std::string("\x10\x07\x18\x3c", 4));
  EXPECT_EQ(Call(Follower(), renew).status, 400);
  EXPECT_EQ(Call(Follower(), renew).body, "not a primary lessor\n");
}

}  // namespace
}  // namespace mainstay::server
