// Goal: the engine reads the same from our table in memory as from its own skip list.
// Method: two stores get the same random changes; iterators of both make the same random moves.
// Then readers beside a writer.
#include "store/backend/memtable.h"

#include <gtest/gtest.h>
#include <rocksdb/db.h>
#include <rocksdb/memtablerep.h>
#include <rocksdb/write_batch.h>

#include <atomic>
#include <filesystem>
#include <memory>
#include <string>
#include <thread>
#include <vector>

#include "base/env/random.h"

namespace mainstay::backend {
namespace {

// A store whose rows stay in memory: nothing is flushed but by Flush().
class MemoryOnly {
 public:
  MemoryOnly(const std::string& name, std::shared_ptr<rocksdb::MemTableRepFactory> tables)
      : dir_(testing::TempDir() + "memtable_test_" + name) {
    std::filesystem::remove_all(dir_);
    rocksdb::Options options;
    options.create_if_missing = true;
    options.allow_concurrent_memtable_write = false;
    options.avoid_flush_during_shutdown = true;
    if (tables != nullptr) {
      options.memtable_factory = std::move(tables);
    }
    rocksdb::DB* db = nullptr;
    const rocksdb::Status opened = rocksdb::DB::Open(options, dir_, &db);
    EXPECT_TRUE(opened.ok()) << opened.ToString();
    db_.reset(db);
  }
  MemoryOnly(const MemoryOnly&) = delete;
  MemoryOnly& operator=(const MemoryOnly&) = delete;
  ~MemoryOnly() {
    db_.reset();
    std::filesystem::remove_all(dir_);
  }
  rocksdb::DB* operator->() const { return db_.get(); }
  void Write(rocksdb::WriteBatch batch) const {
    rocksdb::WriteOptions options;
    options.disableWAL = true;
    ASSERT_TRUE(db_->Write(options, &batch).ok());
  }

 private:
  const std::string dir_;
  std::unique_ptr<rocksdb::DB> db_;
};

using RowIterator = std::unique_ptr<rocksdb::Iterator>;

std::string Shown(const rocksdb::Iterator& it) {
  return it.Valid() ? it.key().ToString(true) + " = " + it.value().ToString() : "the end";
}

// Keys that share much or little, end early, hold zeros, or come in order.
class Keys {
 public:
  explicit Keys(SeededRandom& random) : random_(random) {}
  std::string Next() {
    switch (random_.Below(6)) {
      case 0:
        return "r" + std::to_string(1'000'000 + ordered_++);
      case 1:
        return "s";
      case 2:
        return "k" + std::string(random_.Below(40), '\0');
      case 3:
        return "k/a/long/path/that/all/of/these/share/" + std::to_string(random_.Below(300));
      case 4:
        return {static_cast<char>(random_.Below(256)), static_cast<char>(random_.Below(3))};
      default:
        return "k/" + std::to_string(random_.Below(3000));
    }
  }

 private:
  SeededRandom& random_;
  int ordered_ = 0;
};

void Move(rocksdb::Iterator& it, uint64_t move, const std::string& to) {
  switch (move) {
    case 0:
      return it.Seek(to);
    case 1:
      return it.SeekForPrev(to);
    case 2:
      return it.SeekToFirst();
    case 3:
      return it.SeekToLast();
    default:
      if (!it.Valid()) {
        return;
      }
      move % 2 == 0 ? it.Next() : it.Prev();
  }
}

TEST(MemtableTest, ReadsAsTheSkipListDoes) {
  for (const uint64_t seed : {1U, 2U, 3U}) {
    SCOPED_TRACE(seed);
    SeededRandom random(seed);
    Keys keys(random);
    const MemoryOnly ours("ours", NewMemtables());
    const MemoryOnly twin("twin", nullptr);
    for (int round = 0; round < 60; ++round) {
      rocksdb::WriteBatch batch;
      for (uint64_t left = 1 + random.Below(random.Below(4) == 0 ? 2000 : 20); left > 0; --left) {
        const std::string key = keys.Next();
        const rocksdb::Status added = random.Below(5) == 0
                                          ? batch.Delete(key)
                                          : batch.Put(key, std::to_string(random.Next64()));
        ASSERT_TRUE(added.ok());
      }
      // Before the batch: must not show what it holds.
      const RowIterator older(ours->NewIterator({}));
      const RowIterator older_twin(twin->NewIterator({}));
      ours.Write(batch);
      twin.Write(batch);
      const RowIterator newer(ours->NewIterator({}));
      const RowIterator newer_twin(twin->NewIterator({}));
      for (int moves = 0; moves < 200; ++moves) {
        const uint64_t move = random.Below(16);
        const std::string to = keys.Next();
        Move(*older, move, to);
        Move(*older_twin, move, to);
        ASSERT_EQ(Shown(*older), Shown(*older_twin)) << round << " " << moves;
        Move(*newer, move, to);
        Move(*newer_twin, move, to);
        ASSERT_EQ(Shown(*newer), Shown(*newer_twin)) << round << " " << moves;
        std::string value;
        std::string value_twin;
        ASSERT_EQ(ours->Get({}, to, &value).code(), twin->Get({}, to, &value_twin).code());
        ASSERT_EQ(value, value_twin);
      }
    }
    for (const bool flushed : {false, true}) {
      if (flushed) {
        ASSERT_TRUE(ours->Flush({}).ok());
      }
      const RowIterator all(ours->NewIterator({}));
      const RowIterator all_twin(twin->NewIterator({}));
      all->SeekToFirst();
      for (all_twin->SeekToFirst(); all_twin->Valid(); all_twin->Next(), all->Next()) {
        ASSERT_EQ(Shown(*all), Shown(*all_twin));
      }
      EXPECT_FALSE(all->Valid());
    }
  }
}

TEST(MemtableTest, ReadersSeeWholeBatchesBesideTheWriter) {
  const MemoryOnly store("readers", NewMemtables());
  std::atomic<int> reads = 0;
  std::atomic<bool> done = false;
  std::vector<std::thread> readers;
  for (int i = 0; i < 3; ++i) {
    readers.emplace_back([&store, &reads, &done] {
      size_t before = 0;
      while (!done) {
        size_t left = 0;
        size_t right = 0;
        const RowIterator it(store->NewIterator({}));
        for (it->SeekToFirst(); it->Valid(); it->Next()) {
          ++(it->key()[0] == 'l' ? left : right);
        }
        EXPECT_EQ(left, right);
        EXPECT_GE(left, before);
        before = left;
        ++reads;
        reads.notify_one();
      }
    });
  }
  SeededRandom random(4);
  for (int round = 0; round < 100; ++round) {
    const int reads_before = reads;
    for (int i = 0; i < 100; ++i) {
      rocksdb::WriteBatch batch;
      const std::string key = std::to_string(random.Next64());
      ASSERT_TRUE(batch.Put("l" + key, "").ok());
      ASSERT_TRUE(batch.Put("r" + key, "").ok());
      store.Write(std::move(batch));
    }
    reads.wait(reads_before);
  }
  done = true;
  for (std::thread& reader : readers) {
    reader.join();
  }
}

}  // namespace
}  // namespace mainstay::backend
