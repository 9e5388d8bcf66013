// Tests which records the record cache admits and evicts, and how it counts their memory.
#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "store/mvcc/record_cache.h"

namespace mainstay::mvcc::cache_policy {
namespace {

Buffer Filled(size_t bytes, char letter = 'x') {
  return Buffer::Copy(std::string(bytes, letter));
}

// Adds the records of one transaction at revision 1. Each has 100 bytes.
void AddTxn(RecentRecords& recent, int64_t count) {
  std::vector<WrittenRecord> records;
  for (int64_t sub = 0; sub < count; ++sub) {
    records.push_back({{1, sub}, Filled(100)});
  }
  recent.Add(records);
}

TEST(RecentQueueTest, HoldsFourRecordsOfAQuarterOfItsSizeAndFindsNoOthers) {
  for (int64_t count = 4; count >= 0; --count) {
    RecentRecords recent(4 * (100 + sizeof(WrittenRecord)));
    AddTxn(recent, count);
    for (int64_t sub = 0; sub <= 4; ++sub) {
      EXPECT_EQ(recent.Get({1, sub}).size(), sub < count ? 100u : 0u);
    }
    for (const int64_t later : {count + 1, int64_t{1} << 40, INT64_MAX}) {
      EXPECT_TRUE(recent.Get({later, 0}).empty());
    }
  }
}

// One shard of a cache that has room for exactly four records of kRecordBytes. The records are
// named by letters.
class CacheShardTest : public testing::Test {
 protected:
  static constexpr size_t kRecordBytes = 1024 - sizeof(BufferOwner);

  static Revision At(char name) { return {16 * name, 0}; }
  void Put(std::string_view names) {
    for (const char name : names) {
      cache_.Put(At(name), Filled(kRecordBytes, name));
    }
  }
  Buffer GetAll(Revision revision, RecordCache::Use use) {
    Buffer record;
    cache_.GetAll({&revision, 1}, &record, use);
    return record;
  }
  bool Miss(char name, uint8_t misses_min = 2) {
    return cache_.Admits(At(name), kRecordBytes, misses_min);
  }
  // Returns the names of the cached records, without using them.
  std::string Cached() {
    std::string names;
    for (char name = 'a'; name <= 'z'; ++name) {
      names += cache_.Contains(At(name)) ? std::string(1, name) : "";
    }
    return names;
  }

  RecordCache cache_{79'735};
};

TEST_F(CacheShardTest, EvictsOnlyWhenItIsFullAndSparesTheNewestRecords) {
  Put("abcd");
  EXPECT_EQ(Cached(), "abcd");
  Put("e");
  EXPECT_EQ(Cached().size(), 4u);
  EXPECT_TRUE(Cached().ends_with("de"));
  Put("fgh");
  EXPECT_EQ(Cached(), "efgh");
}

TEST_F(CacheShardTest, ARecordThatIsReadAgainOutlivesTheOthers) {
  Put("abcd");
  cache_.Get(At('b'));
  GetAll(At('c'), RecordCache::Use::kRepeated);
  GetAll(At('d'), RecordCache::Use::kOnce);
  Put("ef");
  EXPECT_EQ(Cached(), "bcef");
  Put("ghij");
  EXPECT_EQ(Cached(), "ghij");
}

TEST_F(CacheShardTest, TheSpaceOfAnErasedRecordGoesToOneOther) {
  Put("ab");
  cache_.Erase(At('a'));
  Put("cde");
  ASSERT_EQ(Cached(), "bcde");
  for (const char name : Cached()) {
    EXPECT_TRUE(cache_.Get(At(name)) == Filled(kRecordBytes, name)) << name;
  }
}

TEST_F(CacheShardTest, ARecordThatIsPutTwiceTakesItsSpaceOnce) {
  Put("abcddd");
  EXPECT_EQ(Cached(), "abcd");
}

TEST_F(CacheShardTest, RefusesAnEmptyRecordAndOneOfMoreThanAQuarterOfItsSize) {
  cache_.Put(At('a'), Buffer());
  cache_.Put(At('b'), Filled(kRecordBytes + 1));
  EXPECT_EQ(Cached(), "");
  EXPECT_FALSE(cache_.Admits(At('b'), kRecordBytes + 1, /*misses_min=*/1));
}

TEST_F(CacheShardTest, AdmitsEveryRepeatedMissWhileItFits) {
  Put("abc");
  for (const char name : {'d', 'e', 'f'}) {
    EXPECT_FALSE(Miss(name));
    EXPECT_TRUE(Miss(name));
  }
}

TEST_F(CacheShardTest, AFailedReadIsNotAMiss) {
  cache_.Offer(At('a'), Buffer());
  EXPECT_FALSE(Miss('a'));
}

TEST_F(CacheShardTest, ForgetsAMissAfterOneAndAHalfTimesItsSize) {
  for (const int distance : {5, 6}) {
    EXPECT_FALSE(Miss('a'));
    for (int i = 1; i < distance; ++i) {
      Miss('c', /*misses_min=*/100);
    }
    EXPECT_EQ(Miss('a'), distance < 6);
  }
}

TEST_F(CacheShardTest, ARepeatedLookUpCopiesARecentRecordOutOfItsBlock) {
  AddTxn(cache_.recent(), 1);
  const Buffer written = cache_.recent().Get({1, 0});
  const Buffer read = GetAll({1, 0}, RecordCache::Use::kRepeated);
  EXPECT_TRUE(read == written);
  EXPECT_TRUE(read.data() != written.data());
}

TEST(CacheAdmissionTest, AHotRecordIsAdmittedRightAfterAScan) {
  RecordCache cache(4 << 20);
  for (int64_t revision = 1; revision <= 16'000; ++revision) {
    cache.Admits({revision, 0}, 10, /*misses_min=*/2);
  }
  for (int64_t revision = 20'000; revision < 20'016; ++revision) {
    int misses = 1;
    while (misses < 100 && !cache.Admits({revision, 0}, 10, /*misses_min=*/2)) {
      ++misses;
    }
    EXPECT_LT(misses, 100) << revision;
  }
}

TEST(CacheAdmissionTest, ARecordCountsWithTheSizeClassOfItsAllocation) {
  constexpr size_t kCacheBytes = 4 << 20;
  // Returns how many records the cache holds if each allocates `bytes`.
  const auto capacity = [](size_t bytes) {
    RecordCache cache(kCacheBytes);
    const Buffer record = Filled(bytes - sizeof(BufferOwner));
    size_t count = 0;
    for (int64_t revision = 1; revision <= 1000; ++revision) {
      cache.Put({revision, 0}, record);
    }
    for (int64_t revision = 1; revision <= 1000; ++revision) {
      count += cache.Contains({revision, 0}) ? 1u : 0u;
    }
    return count;
  };
  EXPECT_EQ(capacity(8 << 10), capacity((7 << 10) + 1));
  EXPECT_GT(capacity(8 << 10), capacity((8 << 10) + 1));
  // From 16 KiB on, jemalloc adds a page.
  EXPECT_LE(capacity(16 << 10) * (20 << 10), kCacheBytes);
}

}  // namespace
}  // namespace mainstay::mvcc::cache_policy
