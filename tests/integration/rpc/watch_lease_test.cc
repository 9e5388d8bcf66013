// Tests the Watch and Lease services, using gRPC C++ stubs and an in-process member.
// tests/go/conformance checks the edge cases.
#include <chrono>

#include "tests/integration/rpc/client.h"

namespace mainstay::testing {
namespace {

using grpc::StatusCode;

class WatchTest : public RpcTest {};
class LeaseTest : public RpcTest {};

TEST_F(WatchTest, EventsComeInOrderAndFiltersAndCancelWork) {
  WatchStream stream(*watch_);
  stream.Create("a", 0, "c");
  const pb::WatchResponse created = stream.Next();
  EXPECT_TRUE(created.created());
  EXPECT_EQ(created.watch_id(), 0);
  EXPECT_EQ(created.header().revision(), 1);
  Put("a", "1");
  Put("b", "2");
  Delete("a");
  std::vector<std::string> events;
  while (events.size() < 3) {
    const pb::WatchResponse next = stream.Next();
    for (const auto& event : next.events()) {
      events.push_back((event.type() == mvccpb::Event::PUT ? "put " : "delete ") +
                       event.kv().key());
    }
  }
  EXPECT_EQ(events, (std::vector<std::string>{"put a", "put b", "delete a"}));
  stream.Cancel(77);  // Canceling an unknown watch produces no response.
  stream.Cancel(0);
  const pb::WatchResponse canceled = stream.Next();
  EXPECT_TRUE(canceled.canceled());
  EXPECT_EQ(canceled.watch_id(), 0);
  EXPECT_EQ(canceled.cancel_reason(), "");
}

TEST_F(WatchTest, IdleWatchRespondsToProgressRequests) {
  Put("other", "1");
  Put("other", "2");
  for (int64_t start : {int64_t{3}, int64_t{1}}) {
    WatchStream stream(*watch_);
    stream.Create("quiet", start);
    EXPECT_TRUE(stream.Next().created());
    // Request progress several times, because the watch may still be catching up when the first
    // request arrives.
    for (int i = 0; i < 5; ++i) {
      stream.Progress();
      Put("other", "x");
    }
    const pb::WatchResponse progress = stream.Next();
    EXPECT_EQ(progress.watch_id(), -1);
    EXPECT_EQ(progress.events_size(), 0);
    EXPECT_GE(progress.header().revision(), 3);
  }
}

TEST_F(WatchTest, KubernetesRevisionReadsAreFollowedUp) {
  WatchStream stream(*watch_);
  stream.CreateNotifying("/registry/pods/");
  EXPECT_TRUE(stream.Next().created());
  stream.Progress();
  EXPECT_EQ(stream.Next().watch_id(), -1);
  const auto rounds_end = std::chrono::steady_clock::now() + std::chrono::milliseconds(120);

  pb::RangeRequest get;
  get.set_key("/registry/pods");
  get.set_limit(1);
  pb::TxnRequest conflict;
  pb::Compare* compare = conflict.add_compare();
  compare->set_key("other");
  compare->set_target(pb::Compare::MOD);
  compare->set_mod_revision(1);
  conflict.add_success()->mutable_request_put()->set_key("other");
  // The rounds report every write, so only the last pass shows that the reads cause notifications.
  for (bool is_last = false; !is_last && !HasFailure();) {
    is_last = std::chrono::steady_clock::now() > rounds_end;
    int64_t revision = Put("other", "1").header().revision();
    ASSERT_EQ(Range(get, nullptr), kOkOutcome);
    EXPECT_EQ(stream.Next().header().revision(), revision);
    revision = Put("other", "2").header().revision();
    ASSERT_EQ(Txn(conflict, nullptr), kOkOutcome);
    EXPECT_EQ(stream.Next().header().revision(), revision);
  }
}

TEST_F(LeaseTest, GrantAttachTimeToLiveRevoke) {
  pb::LeaseGrantResponse granted;
  ASSERT_EQ(Grant(0, 60, &granted), kOkOutcome);
  EXPECT_GT(granted.id(), 0);
  EXPECT_EQ(granted.ttl(), 60);
  Put("k", "v", granted.id());
  pb::LeaseTimeToLiveRequest query;
  query.set_id(granted.id());
  query.set_keys(true);
  pb::LeaseTimeToLiveResponse ttl;
  ASSERT_EQ(Call(*lease_, &pb::Lease::Stub::LeaseTimeToLive, query, &ttl), kOkOutcome);
  EXPECT_GT(ttl.ttl(), 50);
  EXPECT_EQ(ttl.grantedttl(), 60);
  ASSERT_EQ(ttl.keys_size(), 1);
  EXPECT_EQ(ttl.keys(0), "k");
  pb::LeaseLeasesResponse leases;
  ASSERT_EQ(Call(*lease_, &pb::Lease::Stub::LeaseLeases, pb::LeaseLeasesRequest(), &leases),
            kOkOutcome);
  ASSERT_EQ(leases.leases_size(), 1);
  EXPECT_EQ(leases.leases(0).id(), granted.id());
  EXPECT_EQ(Revoke(granted.id()), kOkOutcome);
  EXPECT_EQ(Get("k").count(), 0);
  EXPECT_EQ(Revoke(granted.id()),
            (Outcome{StatusCode::NOT_FOUND, "etcdserver: requested lease not found"}));
  ASSERT_EQ(Call(*lease_, &pb::Lease::Stub::LeaseTimeToLive, query, &ttl), kOkOutcome);
  EXPECT_EQ(ttl.ttl(), -1);
  EXPECT_EQ(ttl.grantedttl(), 0);
}

TEST_F(LeaseTest, KeepAliveRespondsInOrderAndEndsWithTheClient) {
  ASSERT_EQ(Grant(7, 60), kOkOutcome);
  CallContext context;
  auto stream = lease_->LeaseKeepAlive(&context);
  for (int i = 0; i < 20; ++i) {
    pb::LeaseKeepAliveRequest request;
    request.set_id(i % 2 == 0 ? 7 : 8);
    ASSERT_TRUE(stream->Write(request));
  }
  stream->WritesDone();
  for (int i = 0; i < 20; ++i) {
    pb::LeaseKeepAliveResponse response;
    ASSERT_TRUE(stream->Read(&response));
    EXPECT_EQ(response.id(), i % 2 == 0 ? 7 : 8);
    EXPECT_EQ(response.ttl(), i % 2 == 0 ? 60 : 0) << "an unknown lease is reported with TTL 0";
  }
  pb::LeaseKeepAliveResponse none;
  EXPECT_FALSE(stream->Read(&none));
  EXPECT_EQ(Of(stream->Finish()), kOkOutcome);
}

}  // namespace
}  // namespace mainstay::testing
