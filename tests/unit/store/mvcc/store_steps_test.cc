// Tests large writes, which reach the backend in steps and must stay atomic all the same.
#include <gtest/gtest.h>

#include "tests/unit/store/mvcc/store_fixture.h"

namespace mainstay::mvcc {
namespace {

TEST_F(StoreTest, ADeleteInStepsIsAtomicForReadersWatchersAndCrashes) {
  options_.step_bytes = 4000;
  Reopen();
  for (int i = 0; i < 100; ++i) {
    Put("k" + std::to_string(i), "v", 17);
  }
  const RangeRequest all{.key = "k", .range_end = "l"};
  const std::string keys = Keys(all);
  const uint32_t hash = Hash(0);
  const int64_t memory = store_->View().index_size().memory_bytes;
  events_.clear();
  std::vector<std::unique_ptr<backend::MemoryBackend>> crashes;
  context_.on_step = [&](const backend::WriteBatch&) {
    EXPECT_EQ(Keys(all), keys);
    EXPECT_EQ(Hash(0), hash);
    EXPECT_EQ(store_->View().Count({"k", "l"}), 100);
    EXPECT_EQ(store_->View().Hold().Resume()->Range(all).value()->count, 100);
    EXPECT_TRUE(store_->View().LiveVersion("k0") && !store_->View().LiveVersion("new"));
    EXPECT_EQ(store_->View().KeysOfLease(LeaseId(17)).size(), 100U);
    EXPECT_EQ(store_->View().UsageOfLease(LeaseId(17)).keys, 100);
    EXPECT_EQ(store_->reader_costs().retained_bytes, 0U);
    backend_->RequestFlush();
    crashes.push_back(backend_->AfterCrash());
  };
  ASSERT_TRUE(store_->Put({.key = "new"}, context_).ok());  // An earlier write of the same batch.
  store_->DeleteLeasedKeys(LeaseId(17), context_);
  EXPECT_LT(batch_.count(), 20U);
  Publish();
  ASSERT_EQ(events_.size(), 2U);
  EXPECT_EQ(events_[1].events.size(), 100U);
  EXPECT_LE(store_->View().index_size().memory_bytes, memory)
      << "the puts have paid for the tombstones";
  Reopen();
  EXPECT_EQ(Keys(all), "");
  EXPECT_GE(crashes.size(), 9U);
  for (auto& crash : crashes) {
    store_ = nullptr;
    backend_ = std::move(crash);
    Reopen();
    EXPECT_EQ(Hash(0), hash);
    EXPECT_EQ(Put("x", ""), 102);
    Reopen();
    EXPECT_EQ(Keys(all), keys);
    EXPECT_EQ(store_->revision(), 102);
  }
}

class StoreStepsTest : public StoreTest {
 protected:
  // The memory that the store assumes for a change, beside its own bytes.
  static constexpr size_t kChangeBytes = 384;
  StoreStepsTest() {
    options_.step_bytes = 4000;
    Reopen();
    context_.on_step = [this](const backend::WriteBatch&) {
      ++steps_;
      in_step_();
    };
  }
  // Adds puts to the batch until `count` more steps have ended.
  void StageSteps(int count) {
    const int end = steps_ + count;
    for (int i = 0; steps_ < end; ++i) {
      ASSERT_LT(i, 100);
      Stage("k" + std::to_string(i));
    }
  }
  int steps_ = 0;
  std::function<void()> in_step_ = [] {};
};

TEST_F(StoreStepsTest, AStepEndsOnceTheBatchHasGrownToTheLimit) {
  Stage("a");
  const size_t one_put = batch_.bytes() + kChangeBytes;
  for (const size_t limit : {one_put + 1, one_put}) {
    options_.step_bytes = limit;
    Reset();
    Stage("a");
    Stage("b");
    EXPECT_EQ(steps_, limit == one_put ? 1 : 0);
  }
}

TEST_F(StoreStepsTest, AStepWritesOnlyVersionsAndLeavesTheRestToTheEndOfTheBatch) {
  batch_.Put("state", std::string(2 * options_.step_bytes, 'v'));
  batch_.set_last_entry({Index(7), 42});
  Stage("first");
  EXPECT_EQ(steps_, 0) << "there was no version to write";
  StageSteps(2);
  EXPECT_GT(CountEntries('r'), 5);
  EXPECT_EQ(CountEntries('s'), 0);
  EXPECT_EQ(batch_.last_entry().value().crc, 42u);
  Publish();
  EXPECT_EQ(CountEntries('s'), 1);
}

TEST_F(StoreStepsTest, AStepReleasesTheMemoryOfWhatItHasWritten) {
  PutMany(200);
  std::optional<ReadView> view;
  in_step_ = [&] { view = store_->View(); };
  Stage("first", std::string(5000, 'v'));
  store_->DeleteRange({.key = "k", .range_end = "l"}, context_);
  const int reads = meter_.reads;
  EXPECT_EQ(store_->DeleteRange({.key = "first", .prev_kv = true}, context_).prev_kvs.size(), 1u);
  EXPECT_EQ(meter_.reads, reads + 1) << "only the backend has that value";
  Publish();
  EXPECT_LT(store_->reader_costs().retained_bytes, 200 * sizeof(KeyRecord));
}

TEST_F(StoreStepsTest, NoStepIsWrittenAfterAFailedRead) {
  Put("k", "v");
  Reopen();
  Stage("large", std::string(options_.step_bytes, 'v'));
  meter_.FailRead(1);
  store_->DeleteRange({.key = "k", .prev_kv = true}, context_);
  EXPECT_EQ(steps_, 0);
}

TEST_F(StoreStepsTest, NoStepIsWrittenOfAnInvalidBatch) {
  batch_.Invalidate(DataLoss("a lease is malformed"));
  Stage("large", std::string(options_.step_bytes, 'v'));
  Stage("k");
  EXPECT_EQ(CountEntries('r'), 0);
}

TEST_F(StoreStepsTest, AStepThatCannotBeWrittenInvalidatesTheBatch) {
  meter_.write_failure = ResourceExhausted("the disk is full");
  Stage("large", std::string(options_.step_bytes, 'v'));
  Stage("k");
  EXPECT_EQ(batch_.status(), meter_.write_failure);
}

TEST_F(StoreStepsTest, AReaderBetweenStepsNeitherSeesNorSuffersFromTheCompactionOfTheBatch) {
  Put("a", "1");
  Put("a", "2");
  const int64_t bytes = store_->logical_bytes();
  ASSERT_EQ(store_->Compact(3, batch_), Error::kOk);
  StageSteps(2);
  std::optional<ReadView> view = store_->View();
  EXPECT_EQ(view->compact_revision(), -1);
  EXPECT_FALSE(store_->published_compacting());
  EXPECT_EQ(store_->published_logical_bytes(), bytes);
  Publish();
  EXPECT_TRUE(store_->published_compacting());
  EXPECT_FALSE(store_->CompactSome(batch_));
  view.reset();
  EXPECT_TRUE(store_->CompactSome(batch_));
}

TEST_F(StoreStepsTest, AReaderBetweenStepsDoesNotDelayAnEarlierCompaction) {
  Compact(Put("a", ""));
  StageSteps(1);
  const ReadView view = store_->View();
  Publish();
  EXPECT_TRUE(store_->CompactSome(batch_));
}

TEST_F(StoreStepsTest, TheHistoryBetweenStepsSkipsAVersionThatTheBatchHasCompacted) {
  TxnRequest txn;
  txn.success.push_back({PutRequest{.key = "a"}});
  txn.success.push_back({DeleteRangeRequest{.key = "a", .range_end = std::string_view("\0", 1)}});
  Compact(store_->Txn(txn, context_)->revision);
  ASSERT_TRUE(store_->CompactSome(batch_));
  StageSteps(1);
  const auto history = store_->View().ReadHistory(2, 2, SIZE_MAX, SIZE_MAX, false);
  const std::vector<Event>& events = history.value()->batches.at(0).events;
  ASSERT_EQ(events.size(), 1u);
  EXPECT_EQ(events[0].type, Event::Type::kDelete);
}

TEST_F(StoreStepsTest, AStoreWritesInStepsAfterAnExchange) {
  int64_t announced = 0;
  const std::unique_ptr<Store> old = store_->Exchange(
      Store::Open(meter_, options_).value(), [&](int64_t revision) { announced = revision; });
  EXPECT_EQ(announced, 1);
  StageSteps(1);
  EXPECT_GT(store_->View().UsageOfPrefix("k").keys, 0) << "new readers use the newest index";
}

TEST_F(StoreStepsTest, StartupDiscardsAnUnfinishedBatchInStepsToo) {
  StageSteps(3);
  const auto versions = static_cast<size_t>(CountEntries('r'));
  options_.step_bytes = 4 * (RevisionEntryKey({}, false).size() + kChangeBytes);
  meter_.writes.clear();
  Reopen();
  std::vector<size_t> expected(versions / 4, 4);
  expected.push_back(versions % 4 + 1);  // The last one also deletes the mark.
  EXPECT_EQ(meter_.writes, expected);
  EXPECT_EQ(store_->revision(), 1);
}

TEST_F(StoreStepsTest, AStartupThatCannotReadLeavesAnUnfinishedBatchToTheNext) {
  StageSteps(1);
  ASSERT_TRUE(backend_->Flush().ok());
  store_ = nullptr;
  ExpectEachReadErrorIsReported([&] {
    backend_ = backend_->AfterCrash();
    const Status status = Store::Open(meter_, options_).status();
    EXPECT_EQ(Store::Open(*backend_, options_).value()->revision(), 1);
    return status;
  });
}

}  // namespace
}  // namespace mainstay::mvcc
