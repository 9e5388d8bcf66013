// Tests the KV service, using gRPC C++ stubs and an in-process member. tests/go/conformance checks
// the remaining options, edge cases and error messages.
#include <thread>

#include "tests/integration/rpc/client.h"

namespace mainstay::testing {
namespace {

using grpc::StatusCode;

const Outcome kCompacted{StatusCode::OUT_OF_RANGE,
                         "etcdserver: mvcc: required revision has been compacted"};

class KvTest : public RpcTest {};

TEST_F(KvTest, AFreshStoreIsAtRevisionOneAndTheFirstWriteGetsTwo) {
  const pb::RangeResponse before = Get("a");
  EXPECT_EQ(before.header().revision(), 1);
  EXPECT_NE(before.header().cluster_id(), 0u);
  EXPECT_NE(before.header().member_id(), 0u);
  EXPECT_GE(before.header().raft_term(), 1u);
  EXPECT_EQ(Put("a", "1").header().revision(), 2);
  const pb::RangeResponse after = Get("a");
  ASSERT_EQ(after.kvs_size(), 1);
  EXPECT_EQ(after.kvs(0).value(), "1");
  EXPECT_EQ(after.kvs(0).create_revision(), 2);
  EXPECT_EQ(after.kvs(0).version(), 1);
  EXPECT_EQ(after.count(), 1);
}

TEST_F(KvTest, KubernetesCreateTxnSucceedsOnceAndThenReads) {
  pb::TxnRequest create;
  auto* compare = create.add_compare();
  compare->set_key("/registry/pods/a");
  compare->set_target(pb::Compare::MOD);
  compare->set_mod_revision(0);
  auto* put = create.add_success()->mutable_request_put();
  put->set_key("/registry/pods/a");
  put->set_value("v1");
  create.add_failure()->mutable_request_range()->set_key("/registry/pods/a");
  pb::TxnResponse response;
  ASSERT_EQ(Txn(create, &response), kOkOutcome);
  EXPECT_TRUE(response.succeeded());
  EXPECT_EQ(response.header().revision(), 2);
  EXPECT_EQ(response.responses(0).response_put().header().revision(), 2);
  EXPECT_EQ(response.responses(0).response_put().header().cluster_id(), 0u);
  ASSERT_EQ(Txn(create, &response), kOkOutcome);
  EXPECT_FALSE(response.succeeded());
  EXPECT_EQ(response.header().revision(), 2);
  EXPECT_EQ(response.responses(0).response_range().kvs(0).value(), "v1");
}

TEST_F(KvTest, TheOperationsOfAllNestingLevelsCountAgainstOneLimit) {
  pb::TxnRequest inner, outer;
  for (int i = 0; i < 63; ++i) {
    inner.add_success()->mutable_request_range()->set_key("a");
  }
  for (int i = 0; i < 64; ++i) {
    *outer.add_success()->mutable_request_txn() = inner;
  }
  pb::TxnResponse response;
  EXPECT_EQ(Txn(outer, &response), kOkOutcome);
  outer.add_compare()->set_key("a");
  EXPECT_EQ(Txn(outer, &response), (Outcome{StatusCode::INVALID_ARGUMENT,
                                            "etcdserver: too many operations in txn request"}));
}

// The server postpones reading a large range in a write transaction until the whole transaction has
// been applied. The range must still show only the writes that precede it in the transaction.
TEST_F(KvTest, LargeRangesInAWriteTxnSeeTheStateAtTheirPosition) {
  constexpr int kKeys = 300;
  const auto key = [](int i) { return "long/" + std::to_string(1000 + i); };
  for (int i = 0; i < kKeys; ++i) {
    Put(key(i), std::string(3000, 'a'));
  }
  pb::TxnRequest txn;
  const auto range = [](pb::TxnRequest* in) {
    pb::RangeRequest* all = in->add_success()->mutable_request_range();
    all->set_key("long/");
    all->set_range_end("long0");
    return all;
  };
  const auto put = [&txn](const std::string& of, char value) {
    pb::PutRequest* one = txn.add_success()->mutable_request_put();
    one->set_key(of);
    one->set_value(std::string(3000, value));
  };
  range(&txn);
  put(key(0), 'b');
  pb::TxnRequest* nested = txn.add_success()->mutable_request_txn();
  range(nested)->set_sort_order(pb::RangeRequest::DESCEND);
  put("long/new", 'c');
  range(&txn)->set_keys_only(true);
  range(&txn)->set_limit(100);
  for (int round = 0; round < 2; ++round) {
    pb::TxnResponse response;
    ASSERT_EQ(Txn(txn, &response), kOkOutcome);
    ASSERT_EQ(response.responses_size(), 6);
    // The number of keys before the transaction. The first round adds the key "long/new".
    const int before = kKeys + round;
    const auto check = [&](const pb::RangeResponse& r, int kvs, int count, bool more) {
      ASSERT_EQ(r.kvs_size(), kvs);
      EXPECT_EQ(r.count(), count);
      EXPECT_EQ(r.more(), more);
    };
    const pb::RangeResponse& first = response.responses(0).response_range();
    check(first, before, before, false);
    EXPECT_EQ(first.kvs(0).value(), std::string(3000, round == 0 ? 'a' : 'b'));
    EXPECT_EQ(first.header().revision(), response.header().revision() - 1);
    const pb::RangeResponse& second =
        response.responses(2).response_txn().responses(0).response_range();
    check(second, before, before, false);
    EXPECT_EQ(second.kvs(before - 1).key(), key(0));
    EXPECT_EQ(second.kvs(before - 1).value(), std::string(3000, 'b'));
    EXPECT_EQ(second.kvs(before - 1).mod_revision(), response.header().revision());
    EXPECT_EQ(second.header().revision(), response.header().revision());
    check(response.responses(4).response_range(), kKeys + 1, kKeys + 1, false);
    EXPECT_EQ(response.responses(4).response_range().kvs(0).value(), "");
    check(response.responses(5).response_range(), 100, kKeys + 1, true);
  }
}

// Runs a member that cannot build large responses, because the thread pool for that work always
// reports a full queue.
class FullResponsePoolTest : public RpcTest {
 protected:
  FullResponsePoolTest() : RpcTest(WithFullPool()) {}

 private:
  struct FullPool : WorkPool {
    bool TrySubmit(absl::AnyInvocable<void()>) override { return false; }
  };
  static ThreadedMember::Config WithFullPool() {
    static FullPool pool;
    ThreadedMember::Config config = ThreadedMember::DefaultConfig();
    config.long_response_pool = &pool;
    return config;
  }
};

// If a transaction was applied but its response cannot be built, the call must fail with a timeout.
// It must not fail with "too many requests", which tells clients that the write was not applied.
TEST_F(FullResponsePoolTest, AnAppliedTxnIsNotReportedAsRejected) {
  for (int i = 0; i < 300; ++i) {
    Put("long/" + std::to_string(i), std::string(3000, 'a'));
  }
  pb::TxnRequest txn;
  pb::RangeRequest* range = txn.add_success()->mutable_request_range();
  range->set_key("long/");
  range->set_range_end("long0");
  txn.add_success()->mutable_request_put()->set_key("written");
  pb::TxnResponse response;
  EXPECT_EQ(Txn(txn, &response), Outcome(StatusCode::UNAVAILABLE, "etcdserver: request timed out"));
  EXPECT_EQ(Get("written").count(), 1);
}

TEST_F(KvTest, ABigRangeArrivesWhole) {
  const std::string value(100000, 'v');
  for (int i = 0; i < 30; ++i) {
    Put("k" + std::to_string(100 + i), value);
  }
  const pb::RangeResponse response = Get("k", "l");
  ASSERT_EQ(response.kvs_size(), 30);
  EXPECT_EQ(response.kvs(29).key(), "k129");
  EXPECT_EQ(response.kvs(29).value(), value);
  EXPECT_EQ(response.count(), 30);
}

TEST_F(KvTest, RangeStreamMergedEqualsRange) {
  for (int i = 0; i < 200; ++i) {
    Put("k" + std::to_string(1000 + i), std::string(3000, 'v'));
  }
  pb::RangeRequest request;
  request.set_key("k");
  request.set_range_end("l");
  request.set_limit(150);
  CallContext context;
  auto reader = kv_->RangeStream(&context, request);
  pb::RangeResponse merged;
  pb::RangeStreamResponse chunk;
  int chunks = 0;
  while (reader->Read(&chunk)) {
    ++chunks;
    EXPECT_FALSE(merged.has_header()) << "only the last chunk has a header";
    merged.MergeFrom(chunk.range_response());
  }
  ASSERT_EQ(Of(reader->Finish()), kOkOutcome);
  pb::RangeResponse whole;
  ASSERT_EQ(Range(request, &whole), kOkOutcome);
  EXPECT_EQ(merged.SerializeAsString(), whole.SerializeAsString());
  EXPECT_GT(chunks, 1);
  EXPECT_TRUE(merged.more());
  EXPECT_EQ(merged.count(), 200);
}

TEST_F(KvTest, CompactionRemovesOlderRevisions) {
  for (int i = 0; i < 5; ++i) {
    Put("a", std::to_string(i));
  }
  ASSERT_EQ(Compact(4, /*physical=*/true), kOkOutcome);
  EXPECT_EQ(Compact(4), kCompacted);
  pb::RangeRequest request;
  request.set_key("a");
  request.set_revision(3);
  pb::RangeResponse response;
  EXPECT_EQ(Range(request, &response), kCompacted);
  request.set_revision(4);
  ASSERT_EQ(Range(request, &response), kOkOutcome);
  EXPECT_EQ(response.kvs(0).value(), "2");
  EXPECT_EQ(response.header().revision(), 6) << "the current revision, not the requested one";
}

TEST_F(KvTest, AcknowledgedWritesSurviveARestart) {
  Put("a", "1");
  Put("b", "2");
  Delete("a");
  const int64_t revision = Get("b").header().revision();
  member_.Stop();
  member_.Start();
  Reconnect();
  const pb::RangeResponse response = Get("a", "c");
  EXPECT_EQ(response.header().revision(), revision);
  ASSERT_EQ(response.kvs_size(), 1);
  EXPECT_EQ(response.kvs(0).value(), "2");
  EXPECT_EQ(Put("c", "").header().revision(), revision + 1);
}

class ServerIntegrationTest : public RpcTest {
 protected:
  static ThreadedMember::Config ShortLog() {
    ThreadedMember::Config config = ThreadedMember::DefaultConfig();
    config.server.snapshot_count = 100;
    config.server.snapshot_catchup_entries = 10;
    config.server.wal_segment_bytes = 256 << 10;
    return config;
  }
  ServerIntegrationTest() : RpcTest(ShortLog()) {}
};

TEST_F(ServerIntegrationTest, RestartsAfterOldWalSegmentsAreReleased) {
  for (int round = 0; round < 3; ++round) {
    for (int i = 0; i < 200; ++i) {
      Put("k", std::string(4000, 'v'));
    }
    member_.Stop();
    member_.Start();
    Reconnect();
  }
  EXPECT_EQ(Put("k", "last").header().revision(), 602);
  EXPECT_EQ(Get("k").kvs().at(0).value(), "last");
}

TEST_F(ServerIntegrationTest, ConcurrentWritesGetDistinctRevisions) {
  std::vector<std::jthread> writers;
  for (const char* key : {"a", "b", "c", "d", "e", "f"}) {
    writers.emplace_back([this, key] {
      for (int i = 0; i < 300; ++i) {
        const int64_t revision = Put(key, "v").header().revision();
        EXPECT_GE(member_.server().View().revision(), revision)
            << "a write must be visible before its reply is sent";
        EXPECT_EQ(Get(key).kvs().at(0).mod_revision(), revision);
      }
    });
  }
  writers.clear();  // Joins the threads.
  EXPECT_EQ(Get("a").header().revision(), 1 + 6 * 300);
}

TEST_F(KvTest, KeysOnlyKeepsTheLease) {
  ASSERT_EQ(Grant(7, 3600), kOkOutcome);
  Put("k", "v", 7);
  pb::TxnRequest txn;
  pb::RangeRequest& range = *txn.add_success()->mutable_request_range();
  range.set_key("k");
  range.set_range_end("l");
  range.set_keys_only(true);
  pb::RangeResponse direct;
  ASSERT_EQ(Range(range, &direct), kOkOutcome);
  EXPECT_EQ(direct.kvs().at(0).lease(), 7);
  EXPECT_EQ(direct.kvs().at(0).value(), "");
  txn.add_success()->mutable_request_put()->set_key("other");
  pb::TxnResponse inside;
  ASSERT_EQ(Txn(txn, &inside), kOkOutcome);
  EXPECT_EQ(inside.responses(0).response_range().kvs().at(0).lease(), 7);
}

TEST_F(KvTest, ASortTargetWithoutAnOrderSortsBeforeTheLimit) {
  Put("k9", "a");  // This key sorts last by name, but first by every other target.
  for (int i = 0; i < 10; ++i) {
    Put("k" + std::to_string(i % 5), "z");
  }
  for (const auto target : {pb::RangeRequest::VERSION, pb::RangeRequest::CREATE,
                            pb::RangeRequest::MOD, pb::RangeRequest::VALUE}) {
    pb::RangeRequest range;
    range.set_key("k");
    range.set_range_end("l");
    range.set_sort_target(target);
    range.set_limit(1);
    std::vector<pb::RangeResponse> responses(1);
    ASSERT_EQ(Range(range, &responses[0]), kOkOutcome);
    for (const bool writes : {false, true}) {
      pb::TxnRequest txn;
      *txn.add_success()->mutable_request_range() = range;
      if (writes) {
        txn.add_success()->mutable_request_put()->set_key("other");
      }
      pb::TxnResponse response;
      ASSERT_EQ(Txn(txn, &response), kOkOutcome);
      responses.push_back(response.responses(0).response_range());
    }
    for (const pb::RangeResponse& response : responses) {
      ASSERT_EQ(response.kvs_size(), 1);
      EXPECT_EQ(response.kvs(0).key(), "k9") << "target " << target;
      EXPECT_TRUE(response.more());
      EXPECT_EQ(response.count(), 6);
    }
  }
}

TEST_F(KvTest, RangeStreamWithASortTargetEqualsRange) {
  for (int i = 0; i < 20; ++i) {
    Put("k" + std::to_string(i * 7 % 13), std::string(9000, static_cast<char>('z' - i)));
  }
  for (int shape = 0; shape < 20; ++shape) {
    pb::RangeRequest range;
    range.set_key("k");
    range.set_range_end("l");
    range.set_sort_target(static_cast<pb::RangeRequest::SortTarget>(shape % 5));
    range.set_limit(shape / 10 * 6);
    range.set_keys_only(shape % 2 == 0);
    pb::RangeResponse whole;
    ASSERT_EQ(Range(range, &whole), kOkOutcome);
    CallContext context;
    const auto stream = kv_->RangeStream(&context, range);
    pb::RangeResponse merged;
    for (pb::RangeStreamResponse chunk; stream->Read(&chunk);) {
      merged.MergeFrom(chunk.range_response());
    }
    ASSERT_EQ(Of(stream->Finish()), kOkOutcome);
    EXPECT_TRUE(merged.SerializeAsString() == whole.SerializeAsString()) << range.DebugString();
  }
}

}  // namespace
}  // namespace mainstay::testing
