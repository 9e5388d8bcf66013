// Tests that an index checkpoint loads back as exactly the index that was written, and that a
// damaged or truncated checkpoint, or one from another store, is rejected.
#include "store/mvcc/index_checkpoint.h"

#include <gtest/gtest.h>

#include <filesystem>
#include <map>

#include "base/common/coding.h"
#include "base/env/random.h"

namespace mainstay::mvcc {
namespace {

constexpr uint64_t kStoreId = 17;
constexpr IndexTotals kTotals{.next_address = uint64_t{1} << 56, .next_removal = 987};

class IndexCheckpointTest : public testing::Test {
 protected:
  IndexCheckpointTest() {
    std::filesystem::remove(path_);
    Garbage garbage;
    while (keys_.size() < 20'000) {
      std::string key = "/registry/" + std::to_string(random_.Below(1'000'000));
      key += std::string("\0\xFF", random_.Below(3));
      if (keys_.contains(key)) {
        continue;
      }
      std::vector<KeyVersion> versions(VersionsOfNextKey());
      KeyRecordBuilder builder;
      for (KeyVersion& v : versions) {
        v = {.mod = Number(),
             .create = Number(),
             .version = Number(),
             .lease = -Number(),
             .address = static_cast<uint64_t>(Number()) >> 8,
             .sub = static_cast<uint32_t>(Number()),
             .bytes = static_cast<uint32_t>(Number()) & 0x7FFFFFFF,
             .tombstone = random_.Below(2) == 0,
             .short_crc = static_cast<uint16_t>(random_.Next64())};
        builder.Add(v);
      }
      tree_.Set(tree_.Find(key), builder.Finish(key), &garbage);
      keys_[key] = std::move(versions);
    }
  }
  ~IndexCheckpointTest() override {
    DestroyTree(tree_.root());
    std::filesystem::remove(path_);
  }
  // The histories of the first two keys need several blocks each.
  size_t VersionsOfNextKey() {
    if (keys_.size() < 2) {
      return 20'000;
    }
    return random_.Below(100) == 0 ? 1 + random_.Below(3 * kVersionsPerBlock) : 1;
  }
  // Returns a random non-negative number with a random bit length.
  int64_t Number() { return static_cast<int64_t>(random_.Next64() >> (1 + random_.Below(63))); }
  Status Save() { return Save(tree_.root()); }
  Status Save(const Node* root) {
    auto state = std::make_shared<PublishedState>();
    state->root = root;
    state->totals = kTotals;
    return WriteIndex(*files_.Open(path_, OpenMode::kCreate).value(), kStoreId,
                      [&] { return state; });
  }
  Status Load() {
    const StatusOr<LoadedIndex> index = ReadIndex(files_, path_, kStoreId);
    if (index.ok()) {
      Free(*index);
    }
    return index.status();
  }
  void ExpectSame(const Node* root) const {
    TreeCursor cursor(root);
    cursor.Seek("");
    for (const auto& [key, versions] : keys_) {
      ASSERT_TRUE(cursor.Valid());
      ASSERT_EQ(cursor.record()->key(), key);
      VersionCursor found = cursor.record()->Versions();
      for (const KeyVersion& v : versions) {
        ASSERT_TRUE(found);
        ASSERT_EQ(*found, v);
        found.Next();
      }
      ASSERT_FALSE(found);
      cursor.Next();
    }
    EXPECT_FALSE(cursor.Valid());
    EXPECT_EQ(TotalUsage(root).keys, TotalUsage(tree_.root()).keys);
  }

  FileSystem& files_ = PosixFileSystem();
  const std::string path_ = testing::TempDir() + "mainstay-key-index-" +
                            testing::UnitTest::GetInstance()->current_test_info()->name();
  SeededRandom random_{5};
  TreeEditor tree_{nullptr};
  std::map<std::string, std::vector<KeyVersion>> keys_;  // The versions of each key, newest first.
};

TEST_F(IndexCheckpointTest, RoundTrips) {
  ASSERT_TRUE(Save().ok());
  const StatusOr<LoadedIndex> index = ReadIndex(files_, path_, kStoreId);
  ASSERT_TRUE(index.ok()) << index.status();
  EXPECT_GT(index->keys.size(), 2U) << "the test needs several blocks";
  EXPECT_EQ(index->position.records_end, kTotals.next_address);
  EXPECT_EQ(index->position.removals_from, kTotals.next_removal);
  TreeEditor loaded(nullptr);
  loaded.BulkLoad(index->keys);
  ExpectSame(loaded.root());
  DestroyTree(loaded.root());
}

TEST_F(IndexCheckpointTest, ALongHistoryIsSplitIntoSmallBlocks) {
  ASSERT_TRUE(Save().ok());
  const std::string file = ReadWholeFile(files_, path_, 1 << 30).value();
  for (size_t at = 0; at < file.size();) {
    const auto length = LoadLE<uint32_t>(file.data() + at);
    ASSERT_LT(length, 300U << 10);
    at += 8 + length;
  }
}

TEST_F(IndexCheckpointTest, MayBeEmpty) {
  ASSERT_TRUE(Save(nullptr).ok());
  const StatusOr<LoadedIndex> index = ReadIndex(files_, path_, kStoreId);
  ASSERT_TRUE(index.ok()) << index.status();
  EXPECT_TRUE(index->keys.empty());
}

TEST_F(IndexCheckpointTest, IsRejectedForAnotherStore) {
  EXPECT_TRUE(absl::IsNotFound(Load()));
  ASSERT_TRUE(Save().ok());
  EXPECT_TRUE(absl::IsFailedPrecondition(ReadIndex(files_, path_, kStoreId + 1).status()));
}

TEST_F(IndexCheckpointTest, DamageAndTruncationAreDetected) {
  ASSERT_TRUE(Save().ok());
  const StatusOr<std::string> good = ReadWholeFile(files_, path_, 1 << 30);
  ASSERT_TRUE(good.ok());
  for (int i = 0; i < 100; ++i) {
    // The first 40 rounds damage the start and the end of the file, where the format has special
    // fields.
    uint64_t at = random_.Below(good->size());
    if (i < 40) {
      at = i < 20 ? static_cast<uint64_t>(i) : good->size() - static_cast<uint64_t>(i - 19);
    }
    std::string bad = *good;
    if (i % 3 == 0) {
      bad.resize(at);
    } else {
      bad[at] = static_cast<char>(bad[at] ^ (1 << random_.Below(8)));
    }
    ASSERT_TRUE(WriteFileAtomically(files_, path_, bad).ok());
    ASSERT_FALSE(Load().ok()) << "at " << at << (i % 3 == 0 ? " cut" : " changed");
  }
}

}  // namespace
}  // namespace mainstay::mvcc
