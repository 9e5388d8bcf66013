// Tests the sizes and counts that the store reports, and the plan of a compaction.
#include <gtest/gtest.h>

#include "store/mvcc/key_record.h"
#include "tests/unit/store/mvcc/store_fixture.h"

namespace mainstay::mvcc {
namespace {

TEST_F(StoreTest, APlannedCompactionIsTheLowestThatFreesEnough) {
  // Each write makes its predecessor obsolete. A tombstone goes with the revision after its own.
  const auto write = [&] {
    store_ = nullptr;
    backend_ = backend::NewMemoryBackend();
    Reopen();
    Put("a", "1");
    Put("b", "22");
    Put("c", "333");
    CompactAll(Delete("c"));
    Put("a", "4444");
    Put("d", "");
    Delete("a", "c");
    Put("e", "");
    Put("f", "");
  };
  for (const bool counts_leftover : {true, false}) {
    const auto size = [&] {
      return store_->logical_bytes() - (counts_leftover ? 0 : store_->leftover_bytes());
    };
    write();
    const int64_t before = size();
    std::vector<ReadView::Freed> useful{{}};
    for (int64_t revision = 6; revision <= 10; ++revision) {
      CompactAll(revision);
      if (before - size() > useful.back().bytes) {
        useful.push_back({revision, before - size()});
      }
    }
    write();
    const auto plan = [&](int64_t bytes, int64_t revision_max) {
      const auto freed = store_->View().PlanCompaction(bytes, revision_max, counts_leftover);
      return std::pair(freed->revision, freed->bytes);
    };
    for (size_t i = 1; i < useful.size(); ++i) {
      const std::pair expected(useful[i].revision, useful[i].bytes);
      EXPECT_EQ(plan(useful[i - 1].bytes + 1, 100), expected);
      EXPECT_EQ(plan(useful[i].bytes, 100), expected);
      EXPECT_EQ(plan(INT64_MAX, useful[i].revision), expected);
    }
    EXPECT_EQ(plan(1, store_->compact_revision()).second, 0);
  }
}

TEST_F(StoreTest, TheSizeOfTheIndexCountsDeletedKeysUntilTheyAreCompacted) {
  const std::string large(8000, 'k');
  Put("a", "");
  const IndexSize small = store_->View().index_size();
  Put(large, "");
  const IndexSize both = store_->View().index_size();
  EXPECT_EQ(both.memory_bytes - small.memory_bytes, IndexMemoryOf(1, 8000) + kDeleteMemoryBytes);
  CompactAll(Delete(large));
  for (int start = 0; start < 2; ++start, Reopen()) {
    const ReadView view = store_->View();
    EXPECT_EQ(view.index_size().keys, 2);
    EXPECT_EQ(view.index_size().key_bytes, 8001);
    EXPECT_EQ(view.leftover().bytes, view.UsageOfPrefix("k").history_bytes);
    EXPECT_GT(view.leftover().memory, IndexMemoryOf(1, 8000));
    EXPECT_GE(view.index_size().history_memory_bytes, view.leftover().memory);
  }
  CompactAll(Put("a", ""));
  EXPECT_EQ(store_->View().index_size().key_bytes, 1);
  EXPECT_EQ(store_->View().index_size().memory_bytes, small.memory_bytes);
  EXPECT_EQ(store_->View().leftover().bytes, 0);
}

// Memory that is not handed to the views which may still read it is never freed.
TEST_F(StoreTest, ReplacedPartsOfTheIndexStayExactlyAsLongAsAnOlderView) {
  const auto retained_by = [&](auto change) {
    std::optional<ReadView> view = store_->View();
    change();
    const size_t retained = store_->reader_costs().retained_bytes;
    view.reset();
    EXPECT_EQ(store_->reader_costs().retained_bytes, 0u);
    return static_cast<int64_t>(retained);
  };
  const auto finish_compaction = [&] {
    while (store_->CompactSome(batch_)) {
    }
    Publish();
  };
  const std::string large(100'000, 'k');
  Put("a", "");
  Put(large, "");
  EXPECT_GT(retained_by([&] { Delete(large); }), 100'000);
  CompactAll(store_->revision());
  Compact(Put("b", ""));
  EXPECT_GT(retained_by(finish_compaction), 100'000) << "the removed key";
  for (int i = 0; i < 5000; ++i) {
    Put("a", "");
  }
  Compact(store_->revision());
  const int64_t history = store_->View().index_size().history_memory_bytes;
  EXPECT_GT(retained_by(finish_compaction), history * 3 / 4) << "the old versions";
}

TEST_F(StoreTest, APageOfALeasesKeysEndsOnceItHasTheRequestedMemory) {
  const LeaseId lease(17);
  for (const char letter : {'a', 'b', 'c'}) {
    Put(std::string(40'000, letter), "", 17);
  }
  const ReadView before = store_->View();
  Put("d", "", 17);
  const size_t one_key = sizeof(std::string) + 40'000;
  for (const ReadView& view : {before, store_->View()}) {
    EXPECT_EQ(view.KeysOfLease(lease, "", 0).size(), 0u);
    EXPECT_EQ(view.KeysOfLease(lease, "", one_key).size(), 1u);
    EXPECT_EQ(view.KeysOfLease(lease, "", one_key + 1).size(), 2u);
    EXPECT_EQ(view.KeysOfLease(lease, "", 3 * one_key).size(), 3u);
  }
  EXPECT_EQ(before.UsageOfLease(lease), (Usage{.keys = 3, .key_bytes = 120'000}));
  EXPECT_EQ(store_->KeysOfLease(lease).size(), 4u);
}

TEST_F(StoreTest, TheOperationsOfABatchAreCountedOnce) {
  Put("key", "value", 17);
  Put("a", "");
  Delete("a");
  store_->DeleteLeasedKeys(LeaseId(17), context_);
  Publish();
  const Store::Counts counts = store_->DrainCounts();
  EXPECT_EQ(counts.puts, 2);
  EXPECT_EQ(counts.put_bytes, 9);
  EXPECT_EQ(counts.deletes, 2);
  EXPECT_EQ(store_->DrainCounts().puts, 0);
}

TEST_F(StoreTest, APlannedCompactionEndsAtTheLastRevisionThatFreesAnything) {
  Put("a", "");
  const int64_t update = Put("a", "");
  Put("b", "");
  EXPECT_EQ(store_->View().PlanCompaction(INT64_MAX, 100, true)->revision, update);
  Put("b", "");
  Compact(update);
  EXPECT_EQ(store_->View().PlanCompaction(1, update, true)->bytes, 0);
}

TEST_F(StoreTest, OldVersionsCountWithAtLeastTheirMemoryAndOnlyAsHistory) {
  KeyRecordBuilder builder;
  std::vector<KeyVersion> versions;
  Put("k", "");
  const int64_t without_history = store_->View().index_size().memory_bytes;
  EXPECT_GT(without_history, IndexMemoryOf(1, 1) + kDeleteMemoryBytes) << "the tree counts too";
  for (int i = 0; i < 20; ++i, Put("k", "")) {
    versions.push_back(*store_->View().LiveVersion("k"));
  }
  builder.Add(*store_->View().LiveVersion("k"));
  std::for_each(versions.rbegin(), versions.rend(), [&](const KeyVersion& v) { builder.Add(v); });
  const KeyRecord* const record = builder.Finish("k");
  const IndexSize size = store_->View().index_size();
  EXPECT_GT(size.history_memory_bytes, record->history_memory());
  EXPECT_EQ(size.memory_bytes, without_history + size.history_memory_bytes);
  KeyRecord::Destroy(record);
}

TEST_F(StoreTest, NewKeysAddNothingToTheMemoryOfTheHistory) {
  Put("large", std::string(100'000, 'v'));
  Put("large", "");
  const int64_t history = store_->View().index_size().history_memory_bytes;
  PutMany(10);
  EXPECT_EQ(store_->View().index_size().history_memory_bytes, history);
}

TEST_F(StoreTest, TheLargestKeysComeFirst) {
  Put("a/small", "");
  Put("a/medium", std::string(100, 'v'));
  Put("a/large", std::string(200, 'v'));
  Put("b", std::string(300, 'v'));
  EXPECT_EQ(store_->View().LargestKeys("a/", 2),
            (std::vector<std::string_view>{"a/large", "a/medium"}));
}

TEST_F(StoreTest, WithoutGarbageTheRecordsFillTheValueLog) {
  Put("a", "1");
  Put("a", "22");
  Delete("a");
  EXPECT_EQ(store_->published_record_bytes(), backend_->records_end() + 1) << "with one tombstone";
}

TEST_F(StoreTest, TheLagOfTheIndexCountsNewVersionsAndCompactedKeysByTheirWeight) {
  const std::string key(256, 'k');
  for (int i = 0; i < 3; ++i) {
    Put(key, "");
  }
  EXPECT_EQ(store_->index_lag().changes, 3 * IndexWeight(key));
  CompactAll(store_->revision());
  EXPECT_EQ(store_->index_lag().changes, 4 * IndexWeight(key));
  EXPECT_EQ(store_->index_lag().size, IndexWeight(key));
}

TEST_F(StoreTest, TheSortBudgetIsHalfUsedOnlyBeyondItsHalf) {
  PutMany(200);
  constexpr size_t kUsed = 200 * sizeof(void*);
  for (const size_t half : {kUsed, kUsed - 1}) {
    options_.sort_bytes_max = 2 * half;
    Reopen();
    const auto cursor =
        store_->View().OpenRange({.key = "k", .range_end = "l", .sort_order = SortOrder::kDescend});
    EXPECT_EQ(store_->View().sort_budget_half_used(), half < kUsed);
  }
}

}  // namespace
}  // namespace mainstay::mvcc
