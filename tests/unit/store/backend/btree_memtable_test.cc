// Tests the memtable through a RocksDB database, and compares it with a std::map.
#include "store/backend/btree_memtable.h"

#include <gtest/gtest.h>
#include <rocksdb/db.h>
#include <rocksdb/env.h>

#include <atomic>
#include <map>
#include <memory>
#include <string>
#include <string_view>
#include <thread>
#include <utility>

#include "base/env/random.h"
#include "store/backend/rocks_support.h"

namespace mainstay::backend {
namespace {

class BtreeMemtableTest : public ::testing::Test {
 protected:
  using Model = std::map<std::string, std::string>;

  void SetUp() override {
    rocksdb::Options options;
    options.env = env_.get();
    options.create_if_missing = true;
    options.memtable_factory = NewBtreeMemtables();
    options.allow_concurrent_memtable_write = false;
    options.fail_if_options_file_error = true;
    OpenedDb opened = nullptr;
    ASSERT_EQ(rocksdb::DB::Open(options, "/db", &opened).ToString(), "OK");
    db_ = std::unique_ptr<rocksdb::DB>(std::exchange(opened, nullptr));
  }
  // Many keys agree in their first 8 or 16 bytes, or differ only in the number of zeros at their end.
  std::string RandomKey() {
    std::string key(random_.Below(3) * 7, 'k');
    for (uint64_t left = random_.Below(6); left > 0; --left) {
      key += std::string_view("\0k\xff", 3)[random_.Below(3)];
    }
    return key;
  }
  void ChangeRandomKeys(int count) {
    for (int i = 0; i < count; ++i) {
      const std::string key = RandomKey();
      if (random_.Below(4) == 0) {
        model_.erase(key);
        ASSERT_TRUE(db_->Delete({}, key).ok());
      } else {
        model_[key] = std::to_string(random_.Next64());
        ASSERT_TRUE(db_->Put({}, key, model_[key]).ok());
      }
    }
  }
  std::unique_ptr<rocksdb::Iterator> NewIterator() {
    return std::unique_ptr<rocksdb::Iterator>(db_->NewIterator({}));
  }
  // Expects that `it` is at the entry `at` of `model`, or is invalid if that is the end.
  static void ExpectAt(const rocksdb::Iterator& it, const Model& model, Model::const_iterator at) {
    ASSERT_EQ(it.Valid(), at != model.end());
    if (it.Valid()) {
      EXPECT_EQ(it.key().ToString(), at->first);
      EXPECT_EQ(it.value().ToString(), at->second);
    }
  }
  static void ExpectScan(rocksdb::Iterator& it, const Model& model) {
    it.SeekToFirst();
    for (auto at = model.begin(); at != model.end(); ++at, it.Next()) {
      ASSERT_NO_FATAL_FAILURE(ExpectAt(it, model, at));
    }
    EXPECT_FALSE(it.Valid());
    EXPECT_TRUE(it.status().ok());
  }

  const std::unique_ptr<rocksdb::Env> env_{rocksdb::NewMemEnv(rocksdb::Env::Default())};
  std::unique_ptr<rocksdb::DB> db_;
  SeededRandom random_{1};
  Model model_;
};

TEST_F(BtreeMemtableTest, AScanHasTheNewestValuesInKeyOrderBeforeAndAfterAFlush) {
  for (const int changes : {60, 4, 1, 5000}) {
    ChangeRandomKeys(changes);
    ExpectScan(*NewIterator(), model_);
  }
  ASSERT_TRUE(db_->Flush({}).ok());
  ExpectScan(*NewIterator(), model_);
  ChangeRandomKeys(500);
  ExpectScan(*NewIterator(), model_);
}

TEST_F(BtreeMemtableTest, SeeksFindTheNearestKeyInBothDirections) {
  ChangeRandomKeys(1000);
  const auto it = NewIterator();
  for (int i = 0; i < 1000; ++i) {
    const std::string key = RandomKey();
    it->Seek(key);
    ExpectAt(*it, model_, model_.lower_bound(key));
    it->SeekForPrev(key);
    const auto after = model_.upper_bound(key);
    ExpectAt(*it, model_, after == model_.begin() ? model_.end() : std::prev(after));
  }
  it->SeekToLast();
  for (auto at = model_.end(); at != model_.begin(); it->Prev()) {
    ASSERT_NO_FATAL_FAILURE(ExpectAt(*it, model_, --at));
  }
  EXPECT_FALSE(it->Valid());
}

TEST_F(BtreeMemtableTest, AnIteratorKeepsItsStateWhileAnotherThreadWrites) {
  ChangeRandomKeys(2000);
  const Model before = model_;
  const auto it = NewIterator();
  std::atomic<bool> done = false;
  const std::jthread writer([&] {
    ChangeRandomKeys(10'000);
    done = true;
  });
  for (bool last = false; !last;) {
    last = done;
    ExpectScan(*it, before);
  }
}

}  // namespace
}  // namespace mainstay::backend
