// Tests member::Server with real threads, RocksDB and a WAL, through direct calls. Acknowledged
// writes must survive restarts, and each concurrent write must get its own revision.
#include <gtest/gtest.h>

#include <condition_variable>
#include <map>
#include <mutex>
#include <optional>
#include <set>
#include <thread>

#include "member/server/server.h"
#include "proto/etcdserverpb/rpc.pb.h"
#include "tests/harness/cpp/threaded_member.h"

namespace mainstay::member {
namespace {

using std::chrono::seconds;

class WaitingSink : public ReplySink {
 public:
  void Deliver(uint64_t a, Reply&& reply) override {
    std::lock_guard lock(mu_);
    replies_[a] = std::move(reply);
  }
  void Flush() override { changed_.notify_all(); }
  Reply Wait(uint64_t call) {
    std::unique_lock lock(mu_);
    changed_.wait_for(lock, seconds(60), [&] { return replies_.contains(call); });
    EXPECT_TRUE(replies_.contains(call)) << "call " << call << " got no reply";
    Reply reply = std::move(replies_[call]);
    replies_.erase(call);
    return reply;
  }

 private:
  std::mutex mu_;
  std::condition_variable changed_;
  std::map<uint64_t, Reply> replies_;
};

class ServerIntegrationTest : public ::testing::Test {
 protected:
  void Start() {
    if (member_) {
      member_->Start();
    } else {
      member_.emplace(config_);
    }
  }
  void Stop() { member_->Stop(); }
  Reply Put(uint64_t call, const std::string& key, const std::string& value) {
    etcdserverpb::PutRequest put;
    put.set_key(key);
    put.set_value(value);
    Proposal proposal;
    proposal.kind = RequestKind::kPut;
    proposal.request = Buffer::Copy(put.SerializeAsString());
    proposal.responder = {&sink_, call};
    member_->server().Propose({&proposal, 1});
    return sink_.Wait(call);
  }
  std::string Get(const std::string& key) {
    const mvcc::ReadView view = member_->server().View();
    StatusOr<Buffer> record = view.Get(key, view.revision());
    mvcc::Record decoded;
    if (!record.ok() || record->empty() || !mvcc::DecodeRecord(record->view(), &decoded)) {
      return "<none>";
    }
    return std::string(decoded.value);
  }

  testing::ThreadedMember::Config config_ = testing::ThreadedMember::DefaultConfig();
  WaitingSink sink_;
  std::optional<testing::ThreadedMember> member_;
};

TEST_F(ServerIntegrationTest, WritesSurviveRestarts) {
  for (int round = 0; round < 3; ++round) {
    Start();
    EXPECT_EQ(member_->server().View().revision(), 1 + 50 * round);
    for (int i = 0; i < 50; ++i) {
      const Reply reply =
          Put(static_cast<uint64_t>(i), "k" + std::to_string(i), "r" + std::to_string(round));
      ASSERT_EQ(reply.error, Error::kOk);
    }
    Stop();
  }
  Start();
  EXPECT_EQ(member_->server().View().revision(), 151);
  EXPECT_EQ(Get("k0"), "r2");
  EXPECT_EQ(Get("k49"), "r2");
  EXPECT_TRUE(member_->server().ReadBarrierInline());
}

TEST_F(ServerIntegrationTest, ConcurrentWritesGetDistinctRevisions) {
  Start();
  constexpr int kWriters = 6;
  constexpr int kPuts = 300;
  std::vector<std::vector<int64_t>> revisions(kWriters);
  std::vector<std::thread> writers;
  for (int w = 0; w < kWriters; ++w) {
    writers.emplace_back([&, w] {
      for (int i = 0; i < kPuts; ++i) {
        const Reply reply =
            Put(static_cast<uint64_t>(w * 100000 + i), "w" + std::to_string(w), std::to_string(i));
        revisions[static_cast<size_t>(w)].push_back(reply.revision);
        EXPECT_GE(member_->server().View().revision(), reply.revision)
            << "a write must be visible before its reply is sent";
      }
    });
  }
  for (std::thread& writer : writers) {
    writer.join();
  }
  std::set<int64_t> all;
  for (const std::vector<int64_t>& own : revisions) {
    for (size_t i = 1; i < own.size(); ++i) {
      EXPECT_LT(own[i - 1], own[i]);
    }
    all.insert(own.begin(), own.end());
  }
  EXPECT_EQ(all.size(), static_cast<size_t>(kWriters) * kPuts);
  EXPECT_EQ(*all.rbegin(), 1 + kWriters * kPuts);
}

TEST_F(ServerIntegrationTest, RestartsAfterOldWalSegmentsAreReleased) {
  config_.server.snapshot_count = 100;
  config_.server.snapshot_catchup_entries = 10;
  config_.server.wal_segment_bytes = 256 << 10;
  for (int round = 0; round < 3; ++round) {
    Start();
    for (int i = 0; i < 200; ++i) {
      ASSERT_EQ(Put(static_cast<uint64_t>(i), "k", std::string(4000, 'v')).error, Error::kOk);
    }
    Stop();
  }
  Start();
  EXPECT_EQ(member_->server().View().revision(), 601);
  EXPECT_EQ(Put(1, "k", "last").revision, 602);
  EXPECT_EQ(Get("k"), "last");
}

}  // namespace
}  // namespace mainstay::member
