// Tests what a reader that waits for a slow client sees, and the limits on what it costs the store.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "store/mvcc/published_state.h"
#include "tests/unit/store/mvcc/heap_growth.h"
#include "tests/unit/store/mvcc/store_fixture.h"

namespace mainstay::mvcc {
namespace {

// Tests slow readers, which keep a read open while the store changes. Such a reader keeps old
// versions of the key index in memory and delays compactions. The fixture sets very low limits on
// both.
class WaitingReaderTest : public StoreTest {
 protected:
  static constexpr size_t kMemoryBudget = 20'000;
  static constexpr int64_t kGrowthBudget = 10'000;
  WaitingReaderTest() {
    options_.held_view_bytes_max = kMemoryBudget;
    options_.reader_growth_bytes_max = kGrowthBudget;
    Reopen();
    for (int i = 0; i < 100; ++i) {
      Put(Key(i * 7 % 100), "first");
    }
  }
  static std::string Key(int i) { return "k" + std::to_string(100 + i); }
  static RangeCursor Open(const ReadView& view, const RangeRequest& request) {
    return **view.OpenRange(request);
  }
  RangeCursor OpenDetached(const RangeRequest& request) {
    RangeCursor cursor = Open(store_->View(), request);
    EXPECT_TRUE(cursor.Detach().ok());
    return cursor;
  }
  static std::string ReadAll(RangeCursor cursor) {
    BufferChain all;
    EXPECT_TRUE(cursor.Read(SIZE_MAX, &all).ok());
    return all.ToString();
  }
  // Removes compacted entries until the compaction has finished or has to wait for a reader.
  void RemoveCompactedEntries() {
    while (store_->CompactSome(batch_)) {
      Publish();
    }
  }
  const RangeRequest all_{.key = "k", .range_end = "l"};
};

TEST_F(WaitingReaderTest, HeldViewsStayWithinTheBudgetAndKeepTheirRevision) {
  ReadView view = store_->View();
  const std::string expected = ReadAll(Open(view, all_));
  for (int i = 0; i < 100; ++i) {
    Put(Key(i), "second");
  }
  EXPECT_GT(store_->reader_costs().retained_bytes, 4 * kMemoryBudget) << "for a plain view";
  const HeldView held = std::exchange(view, {}).Hold();
  for (int i = 0; i < 100; ++i) {
    i % 2 == 0 ? Delete(Key(i)) : Put(Key(i + 100), "new");
  }
  for (int i = 0; i < 100; ++i) {
    const HeldView later = store_->View().Hold();
    Put(Key(i), "third");
    EXPECT_LE(store_->reader_costs().retained_bytes, kMemoryBudget);
  }
  RangeCursor cursor = Open(*held.Resume(), all_);
  EXPECT_EQ(cursor.count(), 100);
  EXPECT_EQ(cursor.revision(), 101);
  EXPECT_EQ(ReadAll(std::move(cursor)), expected);
}

TEST_F(WaitingReaderTest, DetachedCursorsReadTheirRevisionWhileItsKeysChange) {
  RangeRequest sorted = all_;
  sorted.sort_target = SortTarget::kMod;
  sorted.sort_order = SortOrder::kDescend;
  RangeRequest keys_only = sorted;
  keys_only.keys_only = true;
  for (const RangeRequest& request : {all_, sorted, keys_only}) {
    const std::string expected = ReadAll(Open(store_->View(), request));
    RangeCursor cursor = OpenDetached(request);
    Compact(cursor.read_revision());
    RemoveCompactedEntries();
    EXPECT_FALSE(store_->compacting()) << "the cursor needs nothing that this compaction removes";
    BufferChain read;
    for (int i = 0; !cursor.done(); ++i) {
      ASSERT_TRUE(cursor.Read(1, &read).ok());
      Delete(Key(i + 1));
      Put(Key(i) + "+", "new");
      EXPECT_EQ(store_->reader_costs().retained_bytes, 0U);
    }
    EXPECT_EQ(read.ToString(), expected);
    EXPECT_EQ(store_->reader_costs().held_views, 0U);
  }
}

TEST_F(WaitingReaderTest, ARangeInsideATxnSeesOnlyTheChangesBeforeItHoweverLongItWaits) {
  TxnRequest txn;
  txn.success.push_back({PutRequest{.key = "k100", .value = "before"}});
  txn.success.push_back({all_});
  txn.success.push_back({PutRequest{.key = "k101", .value = "behind"}});
  const ErrorOr<TxnResult> result = store_->Txn(txn, context_);
  Publish();
  for (int i = 0; i < 100; ++i) {
    Put(Key(i), "later");
  }
  EXPECT_LE(store_->reader_costs().retained_bytes, kMemoryBudget);
  const std::string read =
      ReadAll(*std::get<RangeResult>(result->responses[1].result).deferred->Open());
  EXPECT_THAT(read, testing::HasSubstr("before"));
  EXPECT_THAT(read, testing::Not(testing::HasSubstr("behind")));
  EXPECT_THAT(read, testing::Not(testing::HasSubstr("later")));
}

TEST_F(WaitingReaderTest, ACompactionAtATxnWaitsForTheRangesInsideIt) {
  const std::string expected = ReadAll(Open(store_->View(), all_));
  TxnRequest txn;
  txn.success.push_back({PutRequest{.key = "a"}});
  txn.success.push_back({all_});
  txn.success.push_back({DeleteRangeRequest{.key = "k", .range_end = "l"}});
  ErrorOr<TxnResult> result = store_->Txn(txn, context_);
  Compact(result->revision);
  RemoveCompactedEntries();
  RangeCursor cursor = *std::get<RangeResult>(result->responses[1].result).deferred->Open();
  ASSERT_TRUE(cursor.Detach().ok());
  result->responses.clear();
  RemoveCompactedEntries();
  EXPECT_EQ(ReadAll(std::move(cursor)), expected);
}

TEST_F(WaitingReaderTest, ACompactionWaitsForAReaderUntilTheStoreHasGrownByTheBudget) {
  RangeCursor cursor = OpenDetached(all_);
  const int64_t revision = Put(Key(99), "second");
  RangeCursor later = OpenDetached(all_);
  Compact(revision);
  RemoveCompactedEntries();
  Put("value", std::string(kGrowthBudget / 2, 'v'));
  RemoveCompactedEntries();
  EXPECT_TRUE(store_->compacting());
  EXPECT_GT(store_->reader_costs().compaction_wait_bytes, kGrowthBudget / 2);
  BufferChain read;
  EXPECT_TRUE(cursor.Read(1, &read).ok());

  Put("value", std::string(kGrowthBudget / 2, 'v'));
  RemoveCompactedEntries();
  EXPECT_FALSE(store_->compacting());
  EXPECT_EQ(store_->reader_costs().compaction_wait_bytes, 0);
  EXPECT_TRUE(absl::IsAborted(cursor.Read(1, &read)));
  EXPECT_TRUE(later.Read(1, &read).ok());
}

TEST_F(WaitingReaderTest, NoEntryIsRemovedInTheMiddleOfARead) {
  const HeldView held = store_->View().Hold();
  Compact(Put(Key(0), "second"));
  RemoveCompactedEntries();
  ReadView reading = *held.Resume();
  Put("value", std::string(2 * kGrowthBudget, 'v'));
  RemoveCompactedEntries();
  EXPECT_EQ(store_->entries_removed(), 0);
  reading = {};
  EXPECT_TRUE(absl::IsAborted(held.Resume().status()));
  RemoveCompactedEntries();
  EXPECT_EQ(store_->entries_removed(), 1);
}

TEST_F(WaitingReaderTest, ReadersThatOverlapDoNotKeepEveryCompactionFromStarting) {
  RangeCursor reader = OpenDetached(all_);
  for (int round = 0; round < 5; ++round) {
    Compact(Put(Key(0), "again"));
    RemoveCompactedEntries();
    reader = OpenDetached(all_);
  }
  EXPECT_GE(store_->entries_removed(), 3);
}

TEST_F(WaitingReaderTest, TheKeysOfADetachedSortedRangeCountInTheSortBudget) {
  options_.sort_bytes_max = 10'000;
  Reopen();
  Put("k" + std::string(6000, 'x'), "long");
  RangeRequest sorted = all_;
  sorted.sort_order = SortOrder::kDescend;
  const RangeCursor first = OpenDetached(sorted);
  EXPECT_TRUE(first.uses_sort_budget());
  EXPECT_TRUE(store_->View().sort_budget_half_used());
  EXPECT_TRUE(absl::IsResourceExhausted(Open(store_->View(), sorted).Detach()));
}

TEST_F(WaitingReaderTest, AnExtendedViewKeepsItsHistoryWhileItIsRead) {
  std::optional<HeldView> held = store_->View().Hold();
  Compact(Put(Key(0), "second"));
  std::optional<ReadView> extended = held->Extend(store_->View());
  held.reset();
  for (int i = 0; i < 3; ++i) {
    Put(Key(i), std::string(kGrowthBudget, 'v'));
    RemoveCompactedEntries();
  }
  EXPECT_EQ(store_->entries_removed(), 0);
  EXPECT_GT(store_->reader_costs().retained_bytes, 0u) << "it still reads its index";
  EXPECT_EQ((*extended->ReadHistory(2, 1000, SIZE_MAX, SIZE_MAX, false))->batches.size(), 101u);
  extended.reset();
  RemoveCompactedEntries();
  EXPECT_EQ(store_->entries_removed(), 1);
}

TEST_F(WaitingReaderTest, AHeldViewKeepsItsIndexUntilWritesHaveReplacedMoreThanTheBudget) {
  const auto retained = [&] { return store_->reader_costs().retained_bytes; };
  const auto hold_and_write = [&] {
    HeldView held = store_->View().Hold();
    Put("k", "");
    return held;
  };
  Reset();
  Put("k", "");
  Reopen();
  std::optional<HeldView> held = hold_and_write();
  const size_t replaced = retained();
  EXPECT_GT(replaced, 0u);
  held.reset();

  // Even an empty batch replaces the published state.
  Reset();
  Put("k", "");
  options_.held_view_bytes_max = replaced + 5 * sizeof(PublishedState);
  Reopen();
  held = hold_and_write();
  for (int batches = 1; batches <= 5; ++batches, Publish()) {
    EXPECT_EQ(retained(), replaced) << batches;
  }
  EXPECT_EQ(retained(), 0u);
  held = hold_and_write();
  EXPECT_GT(retained(), 0u) << "the budget begins anew";
}

TEST_F(WaitingReaderTest, AResumedViewHasTheKeysAndTheCompactionOfItsOwnTime) {
  CompactAll(50);
  Reopen();
  const HeldView held = store_->View().Hold();
  Delete(Key(0));
  EXPECT_EQ(Open(*held.Resume(), all_).count(), 100);
  EXPECT_EQ(held.Resume()->Range({.key = "k", .revision = 49})->error(), Error::kCompacted);
  EXPECT_EQ(held.Extend(store_->View())->ReadHistory(49, 50, 1, 1, false)->error(),
            Error::kCompacted);
}

TEST_F(WaitingReaderTest, ACursorCanWaitBeforeTheFirstWriteAfterARestart) {
  Reopen();
  EXPECT_EQ(ReadAll(OpenDetached(all_)), ReadAll(Open(store_->View(), all_)));
}

TEST_F(WaitingReaderTest, AResumedViewDelaysACompactionEvenWithoutItsHeldView) {
  std::optional<HeldView> held = store_->View().Hold();
  Compact(Put(Key(0), "second"));
  RemoveCompactedEntries();
  const ReadView reading = *held->Resume();
  held.reset();
  EXPECT_FALSE(store_->CompactSome(batch_));
}

TEST_F(WaitingReaderTest, AHeldViewDoesNotDelayACompactionThatKeepsItsRevision) {
  Reopen();
  const HeldView held = store_->View().Hold(store_->revision());
  Compact(store_->revision());
  EXPECT_TRUE(store_->CompactSome(batch_));
}

TEST_F(WaitingReaderTest, ATokenDelaysACompactionHoweverMuchTheStoreGrows) {
  std::shared_ptr<const void> token = store_->View().DelayRemoval();
  Compact(store_->revision());
  for (int i = 0; i < 2; ++i, Put("value", std::string(2 * kGrowthBudget, 'v'))) {
    EXPECT_FALSE(store_->CompactSome(batch_));
  }
  token = nullptr;
  EXPECT_TRUE(store_->CompactSome(batch_));
}

TEST_F(WaitingReaderTest, AViewIsNotExtendedToAnotherStoreOrAfterItWasCanceled) {
  const HeldView held = store_->View().Hold();
  EXPECT_FALSE(held.Extend(Store::Open(*backend_, {}).value()->View()));
  Compact(store_->revision());
  RemoveCompactedEntries();
  EXPECT_TRUE(held.Extend(store_->View()));
  Put("value", std::string(2 * kGrowthBudget, 'v'));
  RemoveCompactedEntries();
  EXPECT_FALSE(held.Extend(store_->View()));
}

TEST_F(WaitingReaderTest, AReaderThatHasFinishedLeavesNoMemoryBehind) {
  const int64_t before = AllocatedHeapBytes();
  for (int i = 0; i < 1000; ++i) {
    store_->View().Hold();
  }
  EXPECT_LT(AllocatedHeapBytes() - before, 8000);
}

TEST_F(WaitingReaderTest, AReaderCountsAsCanceledOnlyOnce) {
  const auto state = std::make_shared<PublishedState>();
  state->shared = std::make_shared<Shared>(*backend_, options_);
  HeldViews& views = state->shared->held_views;
  const auto hold = views.Add(state, /*oldest_needed=*/1, /*keep_state=*/true);
  const auto reading = views.Resume(hold);
  EXPECT_EQ(views.RevokeBelow(2), 1u);
  EXPECT_EQ(views.RevokeBelow(2), 0u);
}

}  // namespace
}  // namespace mainstay::mvcc
