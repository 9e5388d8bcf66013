// Tests that a KeyRecord keeps every version of its key, in little memory that it counts and frees.
#include "store/mvcc/key_record.h"

#include <gtest/gtest.h>

#include <cstdlib>
#include <memory>
#include <utility>
#include <vector>

#include "tests/unit/store/mvcc/heap_growth.h"

namespace mainstay::mvcc::key_record {
namespace {

using OwnedRecord = std::unique_ptr<KeyRecord, void (*)(const KeyRecord*)>;

// Returns the versions of a key that was put `count` times with values of one size, oldest first.
std::vector<KeyVersion> Updates(size_t count) {
  std::vector<KeyVersion> out;
  for (int64_t i = 1; out.size() < count; ++i) {
    out.push_back(
        {.mod = 2 * i, .create = 2, .version = i, .address = 40 * out.size(), .bytes = 32});
  }
  return out;
}

// Loads the first `loaded` of `versions` at once, and then writes the others one at a time.
OwnedRecord RecordOf(const std::vector<KeyVersion>& versions, size_t loaded = 0) {
  KeyRecordBuilder builder;
  for (size_t i = loaded; i-- > 0;) {
    builder.Add(versions[i]);
  }
  KeyRecord* record = builder.Finish("key");
  for (size_t i = loaded; i < versions.size(); ++i) {
    std::free(std::exchange(record, KeyRecord::Make("key", versions[i], record)));
  }
  return {record, KeyRecord::Destroy};
}

void ExpectVersions(const KeyRecord& record, const std::vector<KeyVersion>& versions) {
  VersionCursor cursor = record.Versions();
  for (size_t i = versions.size(); i-- > 0; cursor.Next()) {
    ASSERT_TRUE(cursor && *cursor == versions[i]) << i;
    const VersionCursor found = record.UpTo(versions[i].revision());
    ASSERT_TRUE(found && *found == versions[i]) << i;
  }
  EXPECT_FALSE(cursor);
  EXPECT_FALSE(record.At(versions.front().mod - 1));
}

TEST(PackedHistoryTest, LoadedAndWrittenVersionsAreKeptInBlocksAndCounted) {
  for (const size_t loaded : {0u, 1u, 5u, 32u, 33u, 64u, 65u, 200u}) {
    for (const size_t written : {0u, 1u, 27u, 28u, 32u, 33u, 100u}) {
      SCOPED_TRACE(std::to_string(loaded) + " loaded, " + std::to_string(written) + " written");
      const std::vector<KeyVersion> versions = Updates(loaded + written);
      const OwnedRecord record = RecordOf(versions, loaded);
      ASSERT_EQ(record == nullptr, versions.empty());
      if (record == nullptr) {
        continue;
      }
      ExpectVersions(*record, versions);
      size_t blocks = 0, bytes = record->block_bytes();
      record->ForEachBlock([&](const void*, size_t size) {
        ++blocks;
        bytes += size;
      });
      EXPECT_GE(blocks, (versions.size() - 1) / kVersionsPerBlock);
      EXPECT_LE(blocks, versions.size() / kVersionsPerBlock + 1);
      const size_t newest_bytes = RecordOf({versions.back()})->block_bytes();
      EXPECT_EQ(record->history_memory(), static_cast<int64_t>(bytes - newest_bytes));
    }
  }
}

TEST(PackedHistoryTest, AKeyTakesThirtyBytesAndEachPlainUpdateFive) {
  EXPECT_EQ(RecordOf(Updates(1))->block_bytes(), 30 + sizeof "key" - 1);
  // The first old version also needs the totals of the history.
  const int64_t first = RecordOf(Updates(2))->history_memory();
  EXPECT_LE(first, 20);
  EXPECT_EQ(RecordOf(Updates(12))->history_memory(), first + 10 * 5);
}

TEST(PackedHistoryTest, AnOldVersionMayDifferFromAPlainUpdateInAnySingleField) {
  void (*const changes[])(KeyVersion&) = {
      [](KeyVersion& v) { v.create = 1; }, [](KeyVersion& v) { v.version = 9; },
      [](KeyVersion& v) { v.lease = -1; }, [](KeyVersion& v) { v.sub = 300; },
      [](KeyVersion& v) { v.bytes = 0; },  [](KeyVersion& v) { v.tombstone = true; }};
  for (const auto change : changes) {
    std::vector<KeyVersion> versions = Updates(3);
    change(versions[1]);
    ExpectVersions(*RecordOf(versions), versions);
  }
}

TEST(PackedHistoryTest, ARecordAndAnUnfinishedBuilderFreeTheirBlocks) {
  const std::vector<KeyVersion> versions = Updates(10'000);
  const auto build = [&] {
    RecordOf(versions, versions.size());
    KeyRecord::Destroy(KeyRecord::Make(std::string(100'000, 'k'), {}));
    KeyRecordBuilder unfinished;
    for (size_t i = versions.size(); i-- > 0;) {
      unfinished.Add(versions[i]);
    }
  };
  EXPECT_LT(HeapBytesLeftBy(build), kHeapNoiseBytes);
}

}  // namespace
}  // namespace mainstay::mvcc::key_record
