// Tests Mainstay's custom RocksDB memtable against RocksDB's default skip list. Two databases get
// the same random writes and iterator moves, and must return the same results. A second test runs
// readers concurrently with a writer.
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

// A RocksDB database whose entries stay in the memtable until the test calls Flush().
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

using IteratorPtr = std::unique_ptr<rocksdb::Iterator>;

std::string Describe(const rocksdb::Iterator& it) {
  return it.Valid() ? it.key().ToString(true) + " = " + it.value().ToString() : "the end";
}

// Generates a mix of keys: sequential keys, keys with a long shared prefix, very short keys, and
// keys that contain zero bytes.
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
    const MemoryOnly reference("twin", nullptr);
    for (int round = 0; round < 60; ++round) {
      rocksdb::WriteBatch batch;
      for (uint64_t left = 1 + random.Below(random.Below(4) == 0 ? 2000 : 20); left > 0; --left) {
        const std::string key = keys.Next();
        const rocksdb::Status added = random.Below(5) == 0
                                          ? batch.Delete(key)
                                          : batch.Put(key, std::to_string(random.Next64()));
        ASSERT_TRUE(added.ok());
      }
      // These iterators are created before the batch is written, so they must not see it.
      const IteratorPtr older(ours->NewIterator({}));
      const IteratorPtr older_reference(reference->NewIterator({}));
      ours.Write(batch);
      reference.Write(batch);
      const IteratorPtr newer(ours->NewIterator({}));
      const IteratorPtr newer_reference(reference->NewIterator({}));
      for (int moves = 0; moves < 200; ++moves) {
        const uint64_t move = random.Below(16);
        const std::string to = keys.Next();
        Move(*older, move, to);
        Move(*older_reference, move, to);
        ASSERT_EQ(Describe(*older), Describe(*older_reference)) << round << " " << moves;
        Move(*newer, move, to);
        Move(*newer_reference, move, to);
        ASSERT_EQ(Describe(*newer), Describe(*newer_reference)) << round << " " << moves;
        std::string value;
        std::string reference_value;
        ASSERT_EQ(ours->Get({}, to, &value).code(),
                  reference->Get({}, to, &reference_value).code());
        ASSERT_EQ(value, reference_value);
      }
    }
    for (const bool flushed : {false, true}) {
      if (flushed) {
        ASSERT_TRUE(ours->Flush({}).ok());
      }
      const IteratorPtr all(ours->NewIterator({}));
      const IteratorPtr all_reference(reference->NewIterator({}));
      all->SeekToFirst();
      for (all_reference->SeekToFirst(); all_reference->Valid();
           all_reference->Next(), all->Next()) {
        ASSERT_EQ(Describe(*all), Describe(*all_reference));
      }
      EXPECT_FALSE(all->Valid());
    }
  }
}

TEST(MemtableTest, ConcurrentReadersSeeWholeBatches) {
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
        const IteratorPtr it(store->NewIterator({}));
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
