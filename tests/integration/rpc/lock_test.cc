// Tests the Lock and Election services on an in-process member. Waiters must acquire a lock one at
// a time, oldest key first, even if other waiters lose their leases. tests/go/conformance
// compares these services with a real etcd.
#include <map>
#include <set>

#include "proto/v3electionpb/v3election.grpc.pb.h"
#include "proto/v3lockpb/v3lock.grpc.pb.h"
#include "tests/integration/rpc/client.h"

namespace mainstay::testing {
namespace {

using grpc::StatusCode;

class LockTest : public RpcTest {
 protected:
  // An asynchronous Lock call.
  struct Waiter {
    CallContext context;
    v3lockpb::LockResponse response;
    grpc::Status status;
    std::unique_ptr<grpc::ClientAsyncResponseReader<v3lockpb::LockResponse>> reader;
  };

  LockTest() : locks_(v3lockpb::Lock::NewStub(channel_)) {}
  ~LockTest() override {
    queue_.Shutdown();
    void* tag = nullptr;
    bool ok = false;
    while (queue_.Next(&tag, &ok)) {
    }
  }

  Waiter& Lock(int64_t lease) {
    Waiter& waiter = waiters_[lease];
    v3lockpb::LockRequest request;
    request.set_name("l");
    request.set_lease(lease);
    waiter.reader = locks_->PrepareAsyncLock(&waiter.context, request, &queue_);
    waiter.reader->StartCall();
    waiter.reader->Finish(&waiter.response, &waiter.status, &waiter);
    return waiter;
  }
  // Waits for the next Lock call to finish and returns it.
  Waiter& Next() {
    void* tag = nullptr;
    bool ok = false;
    EXPECT_TRUE(queue_.Next(&tag, &ok));
    return *static_cast<Waiter*>(tag);
  }
  void Unlock(const std::string& key) {
    v3lockpb::UnlockRequest request;
    request.set_key(key);
    EXPECT_EQ(Call(*locks_, &v3lockpb::Lock::Stub::Unlock, request), kOkOutcome);
  }
  void GrantMinute(int64_t id) { ASSERT_EQ(Grant(id, 60), kOkOutcome); }
  // Waits until the lock has `count` keys, one for the holder and one for each waiter.
  void AwaitKeys(int64_t count) {
    WatchStream watch(*watch_);
    watch.Create("l/", 2, "l0");
    std::set<std::string> keys;
    while (static_cast<int64_t>(keys.size()) != count) {
      const pb::WatchResponse response = watch.Next();
      for (const mvccpb::Event& event : response.events()) {
        if (event.type() == mvccpb::Event::PUT) {
          keys.insert(event.kv().key());
        } else {
          keys.erase(event.kv().key());
        }
      }
    }
  }

  std::unique_ptr<v3lockpb::Lock::Stub> locks_;
  grpc::CompletionQueue queue_;
  std::map<int64_t, Waiter> waiters_;
};

TEST_F(LockTest, ManyWaitersTakeTurnsInTheOrderOfTheirKeys) {
  constexpr int64_t kWaiters = 500;
  for (int64_t lease = 1; lease <= kWaiters; ++lease) {
    GrantMinute(lease);
  }
  for (int64_t lease = 1; lease <= kWaiters; ++lease) {
    Lock(lease);
  }
  AwaitKeys(kWaiters);
  int64_t before = 0;
  for (int64_t turn = 1; turn <= kWaiters; ++turn) {
    const Waiter& first = Next();
    ASSERT_EQ(Of(first.status), kOkOutcome);
    const pb::RangeResponse own = Get(first.response.key());
    ASSERT_EQ(own.kvs_size(), 1);
    EXPECT_GT(own.kvs(0).create_revision(), before);
    before = own.kvs(0).create_revision();
    pb::RangeRequest older;
    older.set_key("l/");
    older.set_range_end("l0");
    older.set_max_create_revision(before - 1);
    pb::RangeResponse found;
    ASSERT_EQ(Range(older, &found), kOkOutcome);
    EXPECT_EQ(found.kvs_size(), 0) << "an older waiter still holds the lock";
    Unlock(first.response.key());
  }
}

// A waiter's lease is revoked. etcd reports the error only when the lock becomes free, but Mainstay
// reports it at once.
TEST_F(LockTest, WaiterWithARevokedLeaseFailsAndIsSkipped) {
  for (int64_t lease : {1, 2, 3}) {
    GrantMinute(lease);
  }
  Lock(1);
  ASSERT_EQ(Of(Next().status), kOkOutcome);
  Lock(2);
  AwaitKeys(2);
  Lock(3);
  AwaitKeys(3);
  ASSERT_EQ(Revoke(2), kOkOutcome);
  EXPECT_EQ(&Next(), &waiters_[2]);
  EXPECT_EQ(Of(waiters_[2].status), (Outcome{StatusCode::UNKNOWN, "mutex: session is expired"}));
  Unlock("l/1");
  EXPECT_EQ(&Next(), &waiters_[3]);
  EXPECT_EQ(Of(waiters_[3].status), kOkOutcome);
  EXPECT_EQ(waiters_[3].response.key(), "l/3");
}

TEST_F(LockTest, ObserverSeesEachLeaderAndProclamationOnce) {
  auto elections = v3electionpb::Election::NewStub(channel_);
  using Stub = v3electionpb::Election::Stub;
  GrantMinute(1);
  GrantMinute(2);
  CallContext context;
  v3electionpb::LeaderRequest name;
  name.set_name("e");
  auto observed = elections->Observe(&context, name);
  const auto next = [&observed] {
    v3electionpb::LeaderResponse response;
    EXPECT_TRUE(observed->Read(&response));
    return response.kv().key() + "=" + response.kv().value();
  };
  v3electionpb::CampaignRequest campaign;
  campaign.set_name("e");
  campaign.set_lease(1);
  campaign.set_value("0");
  v3electionpb::CampaignResponse won;
  ASSERT_EQ(Call(*elections, &Stub::Campaign, campaign, &won), kOkOutcome);
  EXPECT_EQ(next(), "e/1=0");
  // Add a second candidate, and then let the leader proclaim 50 new values. The candidate's key is
  // now older than the last value that Observe reported. Observe must still report the candidate
  // when the leader resigns.
  Put("e/2", "second", 2);
  for (int i = 1; i <= 50; ++i) {
    v3electionpb::ProclaimRequest proclaim;
    *proclaim.mutable_leader() = won.leader();
    proclaim.set_value(std::to_string(i));
    ASSERT_EQ(Call(*elections, &Stub::Proclaim, proclaim), kOkOutcome);
  }
  for (int i = 1; i <= 50; ++i) {
    EXPECT_EQ(next(), "e/1=" + std::to_string(i));
  }
  v3electionpb::ResignRequest resign;
  *resign.mutable_leader() = won.leader();
  ASSERT_EQ(Call(*elections, &Stub::Resign, resign), kOkOutcome);
  EXPECT_EQ(next(), "e/2=second");
  context.TryCancel();
  observed->Finish();
}

}  // namespace
}  // namespace mainstay::testing
