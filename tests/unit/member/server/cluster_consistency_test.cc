// Tests that all three members of a cluster end up with the same store, whichever member receives a
// request. The tests cover failed transactions, concurrent writes and negative lease IDs.
#include <limits>
#include <set>

#include "store/lease/lessor.h"
#include "tests/unit/member/cluster_harness.h"

namespace mainstay::member {
namespace {

using std::chrono::seconds;

class ClusterConsistencyTest : public ClusterTest {
 protected:
  void SetUp() override { StartReadyCluster(3); }
  uint32_t HashOf(int i) {
    const Reply reply = Await(Begin([&](Responder to) { At(i).HashKv(0, std::move(to)); }));
    EXPECT_EQ(reply.error, Error::kOk);
    return std::get<HashKvResult>(reply.body).hash;
  }
  void ExpectEqualStores() {
    Pass(seconds(1));
    EXPECT_EQ(HashOf(1), HashOf(2));
    EXPECT_EQ(HashOf(1), HashOf(3));
  }
};

// A transaction that fails must write nothing on any member. In etcd-io/etcd#18667, a transaction
// failed on the member that received it, but the other members applied its put.
TEST_F(ClusterConsistencyTest, FailedTxnWritesOnNoMember) {
  for (int i = 0; i < 12; ++i) {
    ASSERT_EQ(Put(1, "k", std::to_string(i)).error, Error::kOk);
  }
  ASSERT_EQ(Await(Propose(1, RequestKind::kCompaction, CompactBytes(10))).error, Error::kOk);
  const int64_t revision = At(1).View().revision();
  for (int member = 1; member <= 3; ++member) {
    for (const auto& [at, error] :
         {std::pair{int64_t{5}, Error::kCompacted}, std::pair{revision + 100, Error::kFutureRev}}) {
      etcdserverpb::TxnRequest txn;
      etcdserverpb::RangeRequest* range = txn.add_success()->mutable_request_range();
      range->set_key("k");
      range->set_revision(at);
      etcdserverpb::PutRequest* put = txn.add_success()->mutable_request_put();
      put->set_key("m");
      put->set_value("x");
      EXPECT_EQ(Await(Propose(member, RequestKind::kTxn, txn.SerializeAsString())).error, error);
    }
  }
  ExpectEqualStores();
  for (int member = 1; member <= 3; ++member) {
    EXPECT_EQ(Get(member, "m"), "<none>");
    EXPECT_EQ(At(member).View().revision(), revision);
  }
}

TEST_F(ClusterConsistencyTest, EveryWriteHasARevisionOfItsOwn) {
  constexpr int kWrites = 600;
  const int64_t before = At(1).View().revision();
  std::vector<uint64_t> calls;
  for (int i = 0; i < kWrites; ++i) {
    calls.push_back(StartPut(1 + i % 3, "k" + std::to_string(i % 7), std::to_string(i)));
  }
  std::set<int64_t> revisions;
  for (const uint64_t call : calls) {
    const Reply reply = Await(call);
    ASSERT_EQ(reply.error, Error::kOk);
    revisions.insert(reply.revision);
  }
  EXPECT_EQ(revisions.size(), size_t{kWrites});
  EXPECT_EQ(*revisions.begin(), before + 1);
  EXPECT_EQ(*revisions.rbegin(), before + kWrites);
  ExpectEqualStores();
}

TEST_F(ClusterConsistencyTest, NegativeLeasesAreTheSameOnAllMembersAfterARestart) {
  const int64_t ids[] = {-1, std::numeric_limits<int64_t>::min()};
  for (const int64_t id : ids) {
    ASSERT_EQ(Grant(2, 600, id).error, Error::kOk);
    ASSERT_EQ(Put(3, "of " + std::to_string(id), "v", id).error, Error::kOk);
  }
  Pass(seconds(1));
  Stop(3);
  Open(3);
  ASSERT_TRUE(PassUntil(seconds(10), [&] { return AllReady(); }));
  Pass(seconds(1));
  for (int member = 1; member <= 3; ++member) {
    EXPECT_EQ(At(member).lessor().Leases().size(), 2u);
    for (const int64_t id : ids) {
      EXPECT_EQ(At(member).store().KeysOfLease(LeaseId(id)),
                std::vector<std::string>{"of " + std::to_string(id)});
    }
  }
  EXPECT_EQ(Put(1, "more", "v", ids[0]).error, Error::kOk);
  ExpectEqualStores();
}

}  // namespace
}  // namespace mainstay::member
