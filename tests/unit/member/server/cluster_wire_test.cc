// Tests that a malformed message from a peer neither crashes a member nor enters the Raft log. The
// tests inject forged messages into a cluster of three members.
#include "base/common/coding.h"
#include "raft/codec.h"
#include "raft/conf_change.h"
#include "tests/unit/member/cluster_harness.h"

namespace mainstay::member {
namespace {

class ClusterWireTest : public ClusterTest {
 protected:
  void SetUp() override { StartReadyCluster(3); }
  static Buffer Bytes(std::string_view hex) { return Buffer::Copy(Unhex(hex).value()); }
  // Returns a Raft entry that contains the hex-encoded protobuf request `hex`. The entry is encoded
  // as an etcd member would encode it, without the fields that only Mainstay adds.
  static raft::Entry Request(RequestKind kind, std::string_view hex) {
    return {.data = EncodeEntry({.id = 1}, static_cast<uint32_t>(kind), Bytes(hex).view())};
  }
  const raft::Entry& LastEntry(int i) { return nodes_.at(i)->disk.written.entries.back(); }
  void Forward(std::vector<raft::Entry> entries) {
    network_.Inject({.type = raft::MessageType::kProp,
                     .to = IdOf(Leader()),
                     .from = IdOf(Follower()),
                     .entries = std::move(entries)});
    Run();
  }
  // Forges a message from the leader that makes member i append and commit `entry`.
  void Append(int i, raft::Entry entry) {
    const raft::EntryId last = LastEntry(i).id();
    entry.term = last.term;
    entry.index = last.index.Next();
    network_.Inject({.type = raft::MessageType::kApp,
                     .to = IdOf(i),
                     .from = IdOf(Leader()),
                     .term = last.term,
                     .log_term = last.term,
                     .index = last.index,
                     .entries = {entry},
                     .commit = entry.index});
    Run();
  }
};

TEST_F(ClusterWireTest, ForwardedProposalsAreMadeCanonicalOrDropped) {
  const Index before = LastEntry(1).index;
  Forward({{.type = raft::EntryType::kConfChangeV2, .data = Bytes("12021007")}});
  Forward({
      {.data = Bytes("ff")},
      {.data = Bytes("22030a016b")},  // This put is invalid because it has no request ID.
      {.type = raft::EntryType::kConfChange, .data = Bytes("180722017b")},
      // Only the leader may change places.
      {.type = raft::EntryType::kConfChange,
       .data = raft::EncodeConfChange(raft::ChangeOfPlaces({}))},
      Request(RequestKind{77}, ""),
      Request(RequestKind::kPut, ""),
      Request(RequestKind::kPut, "0a016b18ffffffffffffffffff7f"),
      Request(RequestKind::kPut, "1201760a016b10017b7c"),  // This is the only valid entry.
      Request(RequestKind::kTxn, "12070a050a016b3009"),
      Request(RequestKind::kAuthRoleAdd, "0a01ff"),
      Request(RequestKind::kClusterMemberAttrSet, "08071200"),  // Member 7 does not exist.
      Request(RequestKind::kClusterVersionSet, "0a0178"),
  });
  for (int i = 1; i <= 3; ++i) {
    EXPECT_EQ(LastEntry(i).index, before.Next());
    EXPECT_EQ(LastEntry(i).data, Request(RequestKind::kPut, "0a016b120176").data);
    EXPECT_EQ(Get(i, "k"), "v");
  }
}

TEST_F(ClusterWireTest, NamesThatEtcdCannotStoreStayOutOfTheLog) {
  for (const RequestKind kind : {RequestKind::kAuthUserAdd, RequestKind::kAuthRoleAdd}) {
    std::string longest, too_long;
    AppendBytesField(&longest, 1, std::string(32768, 'n'));
    AppendBytesField(&too_long, 1, std::string(32769, 'n'));
    EXPECT_EQ(Await(Propose(Follower(), kind, longest)).error, Error::kOk);
    const Index before = LastEntry(Leader()).index;
    EXPECT_EQ(Await(Propose(Leader(), kind, too_long)).error, Error::kNameTooLong);
    Forward({Request(kind, Hex(too_long))});
    EXPECT_EQ(LastEntry(Leader()).index, before);
  }
}

TEST_F(ClusterWireTest, ForwardedEntriesThatWouldPanicEtcdAreDropped) {
  const auto update = [&](const std::string& fields) {
    raft::ConfChange change;
    change.type = raft::ConfChangeType::kUpdateNode;
    change.node_id = IdOf(1);
    change.context = Buffer::Copy("{\"id\":" + std::to_string(IdOf(1).value()) + fields + "}");
    return raft::Entry{.type = raft::EntryType::kConfChange,
                       .data = raft::EncodeConfChange(change)};
  };
  const Index before = LastEntry(1).index;
  Forward({update(""), update(R"(,"peerURLs":["no url"])"),
           update(R"(,"peerURLs":["http://a%zz:1"])"),
           // This transaction deletes all keys from "a" onward, and then puts "b" with
           // ignore_value. etcd would panic, because the put needs the value that was just deleted.
           Request(RequestKind::kTxn, "12081a060a0161120100120712050a01622801"),
           // Neither etcd nor Mainstay knows this kind of request.
           Request(RequestKind{1999}, "0801")});
  EXPECT_EQ(LastEntry(1).index, before);
  Forward({update(R"(,"peerURLs":["http://a:1"])")});
  EXPECT_EQ(LastEntry(1).index, before.Next());
}

TEST_F(ClusterWireTest, MalformedCommittedEntriesHaveTheSameEffectAsInEtcd) {
  const int i = Follower();
  Append(i, {.type = raft::EntryType::kConfChange, .data = Bytes("ff")});
  Append(i, {.data = Bytes("ff")});
  // This grant is invalid: its lease ID is 0.
  Append(i, Request(RequestKind::kLeaseGrant, "083c"));
  Append(i, Request(RequestKind::kAlarm, "0807"));
  Append(i, Request(RequestKind::kAlarm, "080118ac02"));
  Append(i, Request(RequestKind::kTxn, "1200"));
  Append(i, Request(RequestKind::kPut, "120176"));  // This put has no key.
  Append(i, Request(RequestKind::kPut, "0a016b12017610017b7c"));
  EXPECT_TRUE(nodes_.at(i)->fatal.ok()) << nodes_.at(i)->fatal;
  Stop(i);
  ASSERT_NO_FATAL_FAILURE(Open(i));
  EXPECT_EQ(Get(i, "k"), "v");
  EXPECT_TRUE(At(i).lessor().Leases().empty());
  EXPECT_EQ(At(i).GetStatus().alarms, (std::vector<AlarmMember>{{MemberId(0), AlarmType{300}}}));
}

TEST_F(ClusterWireTest, TermThatWouldOverflowIsDropped) {
  network_.Inject({.type = raft::MessageType::kHeartbeat,
                   .to = IdOf(1),
                   .from = IdOf(2),
                   .term = Term(UINT64_MAX)});
  Pass(std::chrono::seconds(5));
  EXPECT_EQ(Put(1, "k", "v").error, Error::kOk);
}

TEST_F(ClusterWireTest, DeepestTxnPassesThroughAFollower) {
  etcdserverpb::TxnRequest txn;
  etcdserverpb::TxnRequest* innermost = &txn;
  for (int level = 0; level < mvcc::kTxnDepthMax; ++level) {
    innermost = innermost->add_success()->mutable_request_txn();
  }
  innermost->add_success()->mutable_request_put()->set_key("k");
  EXPECT_EQ(Await(Propose(Follower(), RequestKind::kTxn, txn.SerializeAsString())).error,
            Error::kOk);
  EXPECT_EQ(Get(Leader(), "k"), "");
}

TEST_F(ClusterWireTest, V2RequestsAreAppliedButNotAdmittedAboveVersion35) {
  const auto put = [](const std::string& fields) {
    return raft::Entry{.data = Buffer::Copy("\x08\x01\x12\x03PUT" + fields)};
  };
  const raft::Entry version = put("\x1a\x0a/0/version\x22\0053.5.0");
  Pass(std::chrono::seconds(1));
  const Index before = LastEntry(1).index;
  Forward({version});
  EXPECT_EQ(LastEntry(1).index, before);
  const int follower = Follower();
  // This entry is a request of etcd's v2 API whose bytes also parse as a v3 put. The member must
  // not mistake it for a v3 put, so the revision must stay at 1.
  Append(follower, put("\x1a\x04/1/k\x22\x03\x0a\x01k"));
  Append(follower, version);
  EXPECT_EQ(At(follower).View().revision(), 1);
  EXPECT_EQ(At(follower).GetStatus().cluster_version, "3.5.0");
}

}  // namespace
}  // namespace mainstay::member
