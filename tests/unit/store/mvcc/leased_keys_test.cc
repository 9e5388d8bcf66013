// Tests which keys LeasedKeys attaches to a lease, when it reports a change, and its memory.
#include "store/mvcc/leased_keys.h"

#include <gtest/gtest.h>

#include <map>
#include <string>
#include <utility>

namespace mainstay::mvcc::leased_keys {
namespace {

class LeasedKeysTest : public testing::Test {
 protected:
  ~LeasedKeysTest() override {
    while (!index_.empty()) {
      Remove(index_.begin()->first);
    }
    EXPECT_EQ(keys_.memory_bytes(), 0);
  }
  // Replaces the key's only version, and returns how much memory that has added.
  int64_t Write(const std::string& key, const KeyVersion& version) {
    const int64_t bytes = keys_.memory_bytes();
    const KeyRecord* const before = std::exchange(index_[key], KeyRecord::Make(key, version));
    keys_.Replace(before, index_[key]);
    if (before != nullptr) {
      KeyRecord::Destroy(before);
    }
    return keys_.memory_bytes() - bytes;
  }
  void Remove(const std::string& key) {
    const auto removed = index_.extract(key);
    keys_.Replace(removed.mapped(), nullptr);
    KeyRecord::Destroy(removed.mapped());
  }
  // Returns true if `revision` is the last one that may have changed the keys of `lease`.
  bool LastChangedAt(int64_t lease, int64_t revision) const {
    return keys_.ChangedAfter(LeaseId(lease), revision - 1) &&
           !keys_.ChangedAfter(LeaseId(lease), revision);
  }

  std::map<std::string, const KeyRecord*> index_;
  LeasedKeys keys_;
};

TEST_F(LeasedKeysTest, AKeyThatIsDeletedOrLosesItsLeaseBelongsToNone) {
  Write("a", {.mod = 2, .lease = 7});
  Write("bb", {.mod = 3, .lease = 7});
  Write("other", {.mod = 4, .lease = 8});
  EXPECT_EQ(keys_.UsageOf(LeaseId(7)), (Usage{.keys = 2, .key_bytes = 3}));
  Write("a", {.mod = 5});
  Write("bb", {.mod = 6, .lease = 7, .tombstone = true});
  for (const LeaseId lease : {LeaseId(0), LeaseId(7), LeaseId(9)}) {
    EXPECT_EQ(keys_.UsageOf(lease), Usage());
    EXPECT_EQ(keys_.First(lease), nullptr);
  }
}

TEST_F(LeasedKeysTest, AKeyThatMovesFromLeaseToLeaseLeavesEachEmpty) {
  for (int64_t lease = 1; lease <= 10; ++lease) {
    Write("a", {.mod = lease, .lease = lease});
    EXPECT_EQ(keys_.UsageOf(LeaseId(lease)).keys, 1);
    EXPECT_EQ(keys_.UsageOf(LeaseId(lease - 1)), Usage());
  }
}

TEST_F(LeasedKeysTest, OnlyAttachingOrDetachingAKeyChangesALease) {
  Write("a", {.mod = 2, .lease = 7});
  Write("b", {.mod = 3, .lease = 7});
  Write("a", {.mod = 4, .lease = 7});
  EXPECT_TRUE(LastChangedAt(7, 3));
  Write("a", {.mod = 5, .lease = 8});
  EXPECT_TRUE(LastChangedAt(7, 5));
  Write("b", {.mod = 6});
  EXPECT_TRUE(LastChangedAt(7, 6));
  EXPECT_TRUE(LastChangedAt(8, 5));
}

TEST_F(LeasedKeysTest, EachLeaseAndEachOfItsKeysCountsAsMemory) {
  const int64_t first_key = Write("a", {.mod = 2, .lease = 7});
  const int64_t further_key = Write("b", {.mod = 3, .lease = 7});
  EXPECT_GT(further_key, 0);
  EXPECT_GT(first_key, further_key);
  EXPECT_EQ(Write("b", {.mod = 4}), -further_key);
  EXPECT_EQ(Write("a", {.mod = 5}), -first_key);
  EXPECT_EQ(Write("a", {.mod = 6, .lease = 8}), first_key);
}

}  // namespace
}  // namespace mainstay::mvcc::leased_keys
