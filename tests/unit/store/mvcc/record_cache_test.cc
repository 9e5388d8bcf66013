// Tests the cache of encoded key-values (records). A lookup must return the right record or
// nothing. A newly written record first goes into a small area for recent writes. Only a second
// read promotes a record to the main cache.
#include "store/mvcc/record_cache.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <string>
#include <vector>

namespace mainstay::mvcc {
namespace {

constexpr size_t kBytesMax = 64 << 10;

std::string TextOf(Revision revision, size_t size = 100) {
  std::string out = std::to_string(revision.main) + "/" + std::to_string(revision.sub);
  out.resize(std::max(size, out.size()), '.');
  return out;
}

// Adds newly written records of `size` bytes to the cache. As in a real write batch, all records
// are slices of one buffer. Each element of `counts` is one transaction and gives its number of
// records. The transactions have consecutive revisions, starting at `first`.
void Write(RecordCache& cache, int64_t first, const std::vector<int>& counts, size_t size = 100) {
  std::string all;
  std::vector<Revision> revisions;
  for (size_t i = 0; i < counts.size(); ++i) {
    for (int sub = 0; sub < counts[i]; ++sub) {
      revisions.push_back({first + static_cast<int64_t>(i), sub});
      all += TextOf(revisions.back(), size);
    }
  }
  const Buffer block = Buffer::Copy(all);
  std::vector<WrittenRecord> records;
  for (size_t i = 0; i < revisions.size(); ++i) {
    records.push_back({revisions[i], block.Slice(i * size, size)});
  }
  cache.recent().Add(records);
}

TEST(RecentRecords, FindsEveryRecordOfMultiKeyTransactions) {
  RecordCache cache(kBytesMax);
  Write(cache, 10, {1, 1, 3, 1, 2});
  Write(cache, 15, {4, 1});
  for (const Revision revision : std::vector<Revision>{{10, 0},
                                                       {11, 0},
                                                       {12, 0},
                                                       {12, 1},
                                                       {12, 2},
                                                       {13, 0},
                                                       {14, 1},
                                                       {15, 0},
                                                       {15, 3},
                                                       {16, 0}}) {
    EXPECT_EQ(cache.recent().Get(revision).view(), TextOf(revision));
  }
  for (const Revision revision :
       std::vector<Revision>{{9, 0}, {10, 1}, {12, 3}, {15, 4}, {16, 1}, {17, 0}, {1000, 0}}) {
    EXPECT_TRUE(cache.recent().Get(revision).empty()) << revision.main << "/" << revision.sub;
  }
}

TEST(RecentRecords, EvictsTheOldestFirst) {
  RecordCache cache(kBytesMax);
  constexpr int64_t kWritten = 1000;
  for (int64_t revision = 1; revision <= kWritten; revision += 10) {
    Write(cache, revision, std::vector<int>(10, 1));
  }
  int64_t oldest = kWritten;
  while (!cache.recent().Get({oldest - 1, 0}).empty()) {
    --oldest;
  }
  const auto kept = static_cast<size_t>(kWritten + 1 - oldest);
  // The cache reserves a sixteenth of its capacity for recently written records. After this many
  // writes, that area must be nearly full but not over its limit.
  EXPECT_GE(kept * (100 + sizeof(WrittenRecord)), kBytesMax / 16 - 200);
  EXPECT_LE(kept * 100, kBytesMax / 16);
  for (int64_t revision = 1; revision <= kWritten; ++revision) {
    ASSERT_EQ(cache.Contains({revision, 0}), revision >= oldest) << revision;
  }
}

TEST(RecentRecords, LargeRecordIsNotKeptAndEvictsNothing) {
  RecordCache cache(kBytesMax);
  Write(cache, 1, {1, 1});
  Write(cache, 3, {1}, kBytesMax / 8);
  Write(cache, 4, {1, 1});
  for (const int64_t revision : {1, 2, 4, 5}) {
    EXPECT_EQ(cache.Get({revision, 0}).view(), TextOf({revision, 0}));
  }
  EXPECT_TRUE(cache.Get({3, 0}).empty());
  EXPECT_FALSE(cache.Contains({3, 0}));
}

TEST(RecordCache, TheSecondReadPromotesARecentRecord) {
  RecordCache cache(kBytesMax);
  Write(cache, 1, {1, 1, 1});
  const Buffer written = cache.recent().Get({1, 0});
  EXPECT_FALSE(cache.Get({1, 0}).empty());
  EXPECT_FALSE(cache.Get({3, 0}).empty());
  const Buffer read = cache.Get({1, 0});
  // Reading a recently written record must copy it into the main cache. Without a copy, the cached
  // record would keep the large buffer of its whole write batch in memory.
  EXPECT_NE(read.data(), written.data());
  std::vector<Buffer> records(2);
  cache.GetAll(std::vector<Revision>{{1, 0}, {2, 0}}, records.data(), RecordCache::Use::kOnce);
  EXPECT_EQ(records[0].data(), read.data());
  EXPECT_EQ(records[1].data(), cache.recent().Get({2, 0}).data());

  for (int64_t revision = 4; revision < 1000; ++revision) {
    Write(cache, revision, {1});
  }
  EXPECT_EQ(cache.Get({1, 0}).view(), TextOf({1, 0}));
  // The later writes have pushed revision 2 out of the cache's area for recent writes. It is not in
  // the main cache either, because a read with kOnce does not copy records there.
  EXPECT_TRUE(cache.Get({2, 0}).empty());
  EXPECT_TRUE(cache.Get({3, 0}).empty());
}

// Reads the revisions [first, first + count) as a list does, and returns the number of hits.
int Scan(RecordCache& cache, int64_t first, int count, size_t size = 1000) {
  const Buffer record = Buffer::Copy(std::string(size, 'x'));
  int hits = 0;
  for (Revision revision{first, 0}; revision.main < first + count; ++revision.main) {
    if (cache.Get(revision).empty()) {
      cache.Offer(revision, record);
    } else {
      ++hits;
    }
  }
  return hits;
}

TEST(RecordCache, AListIsCachedByItsSecondPassAndSurvivesLargeScans) {
  RecordCache cache(4 << 20);
  EXPECT_EQ(Scan(cache, 1, 2000), 0);
  EXPECT_EQ(Scan(cache, 1, 2000), 0);
  EXPECT_GT(Scan(cache, 1, 2000), 1800);
  // Records that share an entry in the table of misses take a few passes more.
  for (int pass = 0; pass < 6; ++pass) {
    Scan(cache, 1, 2000);
  }
  for (int pass = 0; pass < 3; ++pass) {
    EXPECT_LT(Scan(cache, 10'000, 8000), 5);
  }
  EXPECT_EQ(Scan(cache, 1, 2000), 2000);
}

TEST(RecordCache, AFullCacheServesMostOfALargerListAndThenAdaptsToAnother) {
  RecordCache cache(4 << 20);  // It holds about 3,350 records.
  for (int pass = 0; pass < 10; ++pass) {
    EXPECT_GE(Scan(cache, 1, 4500), pass < 2 ? 0 : 3000) << pass;
  }
  for (int pass = 0; pass < 40; ++pass) {
    Scan(cache, 10'000, 1000);
  }
  EXPECT_GT(Scan(cache, 10'000, 1000), 950);
}

TEST(RecordCache, ARecordCountsWithTheSizeOfItsAllocation) {
  RecordCache cache(16 << 20);
  const Buffer record = Buffer::Copy(std::string(16 << 10, 'x'));  // jemalloc needs 24 KiB.
  for (int64_t revision = 1; revision <= 2000; ++revision) {
    cache.Put({revision, 0}, record);
  }
  EXPECT_NEAR(Scan(cache, 1, 2000) * 24, 14'900, 400);
}

TEST(RecentRecords, DoNotGrowWithALargeCache) {
  RecordCache cache(256 << 20);
  Write(cache, 1, std::vector<int>(50, 1), 100'000);
  EXPECT_FALSE(cache.Contains({5, 0}));
  EXPECT_TRUE(cache.Contains({15, 0}));
}

TEST(RecordCache, TheLastUseOfARecordFreesItsSpace) {
  RecordCache cache(kBytesMax);
  cache.Put({1, 0}, Buffer::Copy(TextOf({1, 0})));
  // These records would fill the cache many times over.
  for (Revision revision{2, 0}; revision.main < 5000; ++revision.main) {
    cache.Put(revision, Buffer::Copy(TextOf(revision)));
    std::vector<Buffer> records(2);
    cache.GetAll(std::vector{revision, revision}, records.data(), RecordCache::Use::kLast);
    ASSERT_EQ(records[0].view(), TextOf(revision));
    ASSERT_FALSE(cache.Contains(revision));
  }
  EXPECT_EQ(cache.Get({1, 0}).view(), TextOf({1, 0}));
}

TEST(RecordCache, GetAllReturnsRecordsInTheRequestedOrder) {
  RecordCache cache(2 * kBytesMax);  // The area for recent writes must hold all 50 records.
  Write(cache, 1, std::vector<int>(50, 1));
  cache.Put({500, 7}, Buffer::Copy("from the backend"));
  std::vector<Revision> wanted = {{500, 7}, {51, 0}};
  for (int64_t revision = 50; revision > 0; --revision) {
    wanted.push_back({revision, 0});
  }
  // Two rounds find the records in the cache's area for recent writes, and the second copies them
  // into the main cache. The third round finds those copies.
  for (int round = 0; round < 3; ++round) {
    std::vector<Buffer> records(wanted.size());
    cache.GetAll(wanted, records.data(), RecordCache::Use::kRepeated);
    EXPECT_EQ(records[0].view(), "from the backend");
    EXPECT_TRUE(records[1].empty());
    for (size_t i = 2; i < wanted.size(); ++i) {
      ASSERT_EQ(records[i].view(), TextOf(wanted[i]));
    }
  }
}

}  // namespace
}  // namespace mainstay::mvcc
