// Tests how a RangeCursor divides a response into chunks, and the memory and the work that a range
// may take.

#include <set>
#include <string>
#include <utility>

#include "base/common/limits.h"
#include "store/mvcc/entries.h"
#include "tests/unit/store/mvcc/heap_growth.h"
#include "tests/unit/store/mvcc/range_fixture.h"

namespace mainstay::mvcc::ranges {
namespace {

constexpr RangeRequest kAll{.key = kOpenEnd, .range_end = kOpenEnd};

class RangeCursorTest : public RangeFixture {
 protected:
  // Returns the first chunk of a range.
  BufferChain FirstChunk(const RangeRequest& request, size_t bytes_max = 1 << 20) {
    BufferChain chunk;
    EXPECT_TRUE(Open(request).Read(bytes_max, &chunk).ok());
    return chunk;
  }
  // Sorts the first `keys` keys of Fill().
  StatusOr<ErrorOr<RangeCursor>> Sort(int keys, SortTarget target, int64_t limit = 0) {
    return store_->View().OpenRange(
        {.key = Key(0), .range_end = Key(keys), .limit = limit, .sort_target = target});
  }
  void SetBudget(size_t bytes) {
    options_.sort_bytes_max = bytes;
    Reopen();
  }
};

TEST_F(RangeCursorTest, AChunkEndsWithTheKeyValueThatReachesItsSize) {
  Fill(3, "value");
  const size_t one = Open(kAll).encoded_bytes() / 3;
  EXPECT_EQ(FirstChunk(kAll, 0).size(), one);
  EXPECT_EQ(FirstChunk(kAll, one).size(), one);
  EXPECT_EQ(FirstChunk(kAll, one + 1).size(), 2 * one);
}

TEST_F(RangeCursorTest, AFinishedCursorReadsNothingMore) {
  Fill(3);
  RangeCursor cursor = Open(kAll);
  ASSERT_TRUE(cursor.Detach().ok());
  Drain(cursor);
  BufferChain chunk;
  EXPECT_TRUE(cursor.Read(100, &chunk).ok());
  EXPECT_TRUE(chunk.empty());
}

TEST_F(RangeCursorTest, OnlyALargeKeyValueIsSharedWithTheCacheInsteadOfCopied) {
  options_.record_cache_bytes = 1 << 20;
  Reopen();
  constexpr size_t kFieldBytes = 12;  // What a key-value has here besides its value.
  Put("a", std::string(kReferenceBytesMin - kFieldBytes - 1, 'v'));
  Put("b", std::string(kReferenceBytesMin - kFieldBytes, 'v'));
  EXPECT_EQ(FirstChunk({.key = "a"}).part_count(), 1u);

  FirstChunk({.key = "b"});
  const BufferChain chunk = FirstChunk({.key = "b"});  // The second read fills the cache.
  const Buffer cached = store_->View().Get("b", 3).value();
  ASSERT_EQ(cached.size(), kReferenceBytesMin);
  ASSERT_EQ(chunk.part_count(), 2u);
  EXPECT_TRUE(std::next(chunk.begin())->data() == cached.data());
}

TEST_F(RangeCursorTest, AKeyOfAnyLengthIsReadWithoutItsValue) {
  const std::string key(2 * kReferenceBytesMin, 'k');
  Put(key, "value");
  LoseValues();
  RangeCursor cursor = Open({.key = key, .keys_only = true});
  const RangeResult result = Drain(cursor);
  Record record;
  ASSERT_TRUE(DecodeRecord(result.kvs.at(0).view(), &record));
  EXPECT_EQ(record.key, key);
}

TEST_F(RangeCursorTest, AListWithoutALimitIsCachedByItsSecondRead) {
  Fill(3);
  options_.record_cache_bytes = 1 << 20;
  Reopen();
  for (const bool cached : {false, true}) {
    FirstChunk(kAll);
    EXPECT_EQ(store_->View().CanServeFromMemory(kAll), cached);
  }
}

TEST_F(RangeCursorTest, SortingByValueReportsARecordThatDoesNotDecode) {
  uint64_t address = backend_->records_end();
  for (const int64_t revision : {2, 3}) {
    const std::string key = Key(static_cast<int>(revision));
    AddRecord(batch_, &address, {revision, 0}, false, {key, "", revision, revision, 1}, "\xff");
  }
  Publish();
  Reopen();
  EXPECT_TRUE(absl::IsDataLoss(Sort(10, SortTarget::kValue).status()));
}

TEST_F(RangeCursorTest, SortsMoreValuesThanItReadsAtOnceAndKeepsTiesInKeyOrder) {
  // The order of the writes is neither that of the keys nor that of the values.
  constexpr int kKeys = 2500;
  std::set<std::pair<std::string, std::string>> expected;
  for (int i = 0; i < kKeys; ++i) {
    const auto& [value, key] = *expected.emplace(std::to_string(i % 700), Key(i * 7 % kKeys)).first;
    Put(key, value);
  }
  Reopen();
  for (const int limit : {kKeys, 1500, 1}) {
    StatusOr<ErrorOr<RangeCursor>> opened = Sort(kKeys, SortTarget::kValue, limit);
    RangeCursor& cursor = *opened.value();
    ASSERT_EQ(cursor.kv_count(), static_cast<size_t>(limit));
    for (auto next = expected.begin(); !cursor.done(); ++next) {
      const Buffer record = cursor.ReadOne().value();
      Record fields;
      ASSERT_TRUE(DecodeRecord(record.view(), &fields));
      ASSERT_EQ(fields.key, next->second);
    }
  }
}

TEST_F(RangeCursorTest, ASmallReadNeedsNoBudget) {
  Fill(129);
  Put("large", std::string(5000, 'v'));
  SetBudget(0);
  EXPECT_FALSE(Sort(128, SortTarget::kMod).value()->uses_sort_budget());
  EXPECT_TRUE(absl::IsResourceExhausted(Sort(129, SortTarget::kMod).status()));
  EXPECT_TRUE(store_->View().Range({.key = "large", .sort_target = SortTarget::kValue}).ok());

  // Nor does a small budget end a read during which the store changes a little.
  const ReadView running = store_->View();
  Put("large", "");
  EXPECT_TRUE(running.Range(kAll).ok());
}

TEST_F(RangeCursorTest, ASortedRangeMayUseTheWholeBudget) {
  Fill(201);
  SetBudget(200 * sizeof(void*));
  EXPECT_TRUE(Sort(200, SortTarget::kMod).value()->uses_sort_budget());
  EXPECT_TRUE(absl::IsResourceExhausted(Sort(201, SortTarget::kMod).status()));
}

TEST_F(RangeCursorTest, ValuesCountInTheBudgetOnlyUntilTheyAreSorted) {
  Fill(200, "value");
  const uint64_t bytes = BytesOf(store_->View().Range(kAll).value()->kvs);
  SetBudget(bytes);
  EXPECT_TRUE(Sort(200, SortTarget::kValue).ok());
  SetBudget(bytes - 1);
  EXPECT_TRUE(absl::IsResourceExhausted(Sort(200, SortTarget::kValue).status()));
}

TEST_F(RangeCursorTest, ADetachedSortedRangePaysOnlyForTheCopiesOfItsKeys) {
  Fill(201);
  SetBudget(200 * (Key(0).size() + sizeof(uint32_t)));
  EXPECT_TRUE(Sort(200, SortTarget::kMod).value()->Detach().ok());
  EXPECT_FALSE(store_->View().sort_budget_half_used());
  EXPECT_TRUE(absl::IsResourceExhausted(Sort(201, SortTarget::kMod).value()->Detach()));
  EXPECT_FALSE(store_->View().sort_budget_half_used());
}

TEST_F(RangeCursorTest, ADetachedListPaysForTheKeyAtWhichItContinues) {
  for (const char letter : {'a', 'b', 'c'}) {
    Put(std::string(2000, letter), "");
  }
  SetBudget(3000);
  RangeCursor cursor = Open(kAll);
  ASSERT_TRUE(cursor.Detach().ok());
  for (BufferChain chunks; !cursor.done();) {
    EXPECT_TRUE(absl::IsResourceExhausted(Open(kAll).Detach()));
    ASSERT_TRUE(cursor.Read(1, &chunks).ok());
  }
  EXPECT_FALSE(cursor.uses_sort_budget());
}

TEST_F(RangeCursorTest, ACursorKeepsLittleMemoryThatItDoesNotPayFor) {
  Fill(3000);
  const int64_t before = AllocatedHeapBytes();
  const auto first_of_many = Sort(3000, SortTarget::kMod, /*limit=*/1);
  EXPECT_LT(AllocatedHeapBytes() - before, 16 << 10);

  RangeCursor waiting = Open(kAll);
  ASSERT_TRUE(waiting.Detach().ok());
  {
    BufferChain chunk;
    ASSERT_TRUE(waiting.Read(waiting.encoded_bytes() - 100, &chunk).ok());
  }
  EXPECT_LT(AllocatedHeapBytes() - before, 64 << 10);
}

// A selection pays in advance for each quarter by which it grows beyond 16,384 keys.
TEST_F(RangeCursorTest, ALargeSortPaysForItsKeysAsItFindsThem) {
  SetBudget(200'000);
  Fill(21'000);
  EXPECT_TRUE(Sort(20'000, SortTarget::kMod, /*limit=*/1).ok());
  EXPECT_TRUE(absl::IsResourceExhausted(Sort(21'000, SortTarget::kMod, /*limit=*/1).status()));
  // A sort by value needs more for each key. It is refused before it reads any value.
  LoseValues();
  EXPECT_TRUE(absl::IsResourceExhausted(Sort(17'000, SortTarget::kValue, /*limit=*/1).status()));
}

// A read asks when it starts, and then once for every 4,096 keys that it visits.
TEST_F(RangeCursorTest, OnlyALongScanAsksWhetherToGoOn) {
  Fill(5000);
  // One revision changes all keys, so that the index cannot skip any as unchanged.
  TxnRequest txn;
  std::vector<std::string> keys(5000);
  for (size_t i = 0; i < keys.size(); ++i) {
    keys[i] = Key(static_cast<int>(i));
    txn.success.push_back({PutRequest{.key = keys[i]}});
  }
  ASSERT_TRUE(Txn(txn).ok());
  const auto checks = [&](RangeRequest request) {
    request.key = request.range_end = kOpenEnd;
    int count = 0;
    const WorkControl control = WorkControl::While([&count] { return ++count > 0; });
    EXPECT_TRUE(store_->View().OpenRange(request, control).ok());
    return count;
  };
  EXPECT_EQ(checks({.count_only = true}), 1);
  EXPECT_EQ(checks({.limit = 10}), 1);
  EXPECT_EQ(checks({.limit = 10, .min_mod_revision = 1}), 1);
  EXPECT_EQ(checks({}), 2);
  EXPECT_EQ(checks({.min_mod_revision = 1}), 2);
  EXPECT_EQ(checks({.revision = 2, .count_only = true}), 2);
}

TEST_F(RangeCursorTest, AReadEndsOnceItKeepsMoreOfTheOldIndexAliveThanTheBudget) {
  // Opens a cursor on a new store, and then replaces more than 16 MiB of the index.
  const std::string key(1 << 20, 'k');
  const auto outdated_cursor = [&] {
    store_ = nullptr;
    backend_ = backend::NewMemoryBackend();
    Reopen();
    Fill(2);
    RangeCursor cursor = Open(kAll);
    for (int i = 0; i < 18; ++i) {
      Put(key, "");
    }
    return cursor;
  };
  {
    const RangeCursor trial = outdated_cursor();
    options_.sort_bytes_max = store_->reader_costs().retained_bytes;
  }
  RangeCursor cursor = outdated_cursor();
  EXPECT_TRUE(cursor.ReadOne().ok());
  Put("a", "");
  EXPECT_TRUE(absl::IsResourceExhausted(cursor.ReadOne().status()));
}

}  // namespace
}  // namespace mainstay::mvcc::ranges
