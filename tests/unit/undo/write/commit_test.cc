// Tests how the write of an undo handles a lost response.
#include "undo/write/commit.h"

#include <gtest/gtest.h>

#include <chrono>
#include <functional>
#include <utility>
#include <vector>

namespace mainstay::undo {
namespace {

namespace pb = ::etcdserverpb;

// A cluster with one key. Its first transaction runs `outage` instead, and gets no response.
struct LossyCluster final : history::Cluster {
  StatusOr<pb::RangeResponse> Range(const pb::RangeRequest&) const override {
    pb::RangeResponse response;
    response.mutable_header()->set_cluster_id(cluster_id);
    *response.add_kvs() = kv;
    return response;
  }
  StatusOr<pb::TxnResponse> Txn(const pb::TxnRequest& request) const override {
    if (outage) {
      std::exchange(outage, nullptr)();
      return Unavailable("lost");
    }
    pb::TxnResponse response;
    const pb::TxnRequest& write = request.success(0).request_txn();
    const bool is_unchanged = write.compare(0).mod_revision() == kv.mod_revision();
    response.add_responses()->mutable_response_txn()->set_succeeded(is_unchanged);
    if (is_unchanged) {
      Put(write.success(0).request_put().value());
    }
    response.mutable_header()->set_revision(kv.mod_revision());
    return response;
  }
  Status Admin(const google::protobuf::Message&, google::protobuf::Message*) const override {
    return {};
  }
  StatusOr<bool> HasLease(int64_t) const override { return true; }
  Status ReadEvents(const history::Selection&,
                    int64_t,
                    int64_t,
                    const history::EventVisitor&) const override {
    return {};
  }
  MonoTime Now() const override { return {}; }
  void Sleep(std::chrono::nanoseconds) const override {}

  void Put(const std::string& value) const {
    kv.set_value(value);
    kv.set_mod_revision(kv.mod_revision() + 1);
  }
  StatusOr<int64_t> Revert(std::function<void()> during_outage) const {
    Put("bad");
    outage = std::move(during_outage);
    const Committer committer(*this, IdentityOf(*this).value(), {.wait = std::chrono::seconds(1)});
    const KeyWrite write{"key", kv.mod_revision(), "good"};
    MS_ASSIGN_OR_RETURN(const std::vector<int64_t> revisions, committer.Commit({&write, 1}));
    return revisions[0];
  }

  uint64_t cluster_id = 1;
  mutable mvccpb::KeyValue kv;
  mutable std::function<void()> outage;
};

TEST(CommitTest, TheValueIsWrittenOnceWhetherTheRequestOrTheResponseIsLost) {
  LossyCluster cluster;
  EXPECT_EQ(cluster.Revert([] {}).value_or(0), 2);
  EXPECT_EQ(cluster.Revert([&] { cluster.Put("good"); }).value_or(0), 4);
}

TEST(CommitTest, ARetryOverwritesNeitherANewerValueNorAnotherCluster) {
  LossyCluster cluster;
  EXPECT_EQ(cluster.Revert([&] { cluster.Put("newer"); }).value_or(-1), 0);
  EXPECT_EQ(cluster.kv.value(), "newer");
  EXPECT_FALSE(cluster.Revert([&] { ++cluster.cluster_id; }).ok());
  EXPECT_EQ(cluster.kv.value(), "bad");
}

TEST(CommitTest, AnotherClientsEqualWriteIsNotClaimedUnlessAResponseWasLost) {
  const LossyCluster cluster;
  cluster.Put("bad");
  const KeyWrite write{"key", cluster.kv.mod_revision(), "good"};
  cluster.Put("good");
  const Committer committer(cluster, IdentityOf(cluster).value(), {});
  EXPECT_EQ(committer.Commit({&write, 1}).value(), std::vector<int64_t>{0});
}

}  // namespace
}  // namespace mainstay::undo
