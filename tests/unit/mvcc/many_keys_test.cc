// Goal: what only many rows bring about, on the real engine: loading by several threads, and lists
// that walk over the rows because the record cache holds few of them.
#include <gtest/gtest.h>

#include <algorithm>
#include <atomic>
#include <filesystem>
#include <fstream>
#include <iterator>
#include <map>
#include <thread>

#include "common/coding.h"
#include "env/random.h"
#include "mvcc/store.h"

namespace mainstay::mvcc {
namespace {

class NoLeases : public LeaseLookup {
 public:
  bool Exists(LeaseId) const override { return false; }
};

class ManyKeysTest : public testing::Test {
 protected:
  ManyKeysTest() {
    std::filesystem::remove_all(dir_);
    Open();
  }
  ~ManyKeysTest() override {
    store_ = nullptr;
    backend_ = nullptr;
    std::filesystem::remove_all(dir_);
  }
  size_t sort_bytes_max_ = Store::Options().sort_bytes_max;
  void Open() {
    store_ = nullptr;
    backend_ = nullptr;
    auto backend = backend::OpenRocks(dir_, {.memtable_bytes = 1 << 20, .on_error = nullptr});
    ASSERT_TRUE(backend.ok()) << backend.status();
    backend_ = *std::move(backend);
    auto store = Store::Open(*backend_, {.record_cache_bytes = 4 << 20,
                                         .sort_bytes_max = sort_bytes_max_,
                                         .saved_index = saved_index_});
    ASSERT_TRUE(store.ok()) << store.status();
    store_ = *std::move(store);
  }
  void Put(const std::string& key, size_t value_bytes) {
    std::string value(value_bytes, ' ');
    for (char& c : value) {
      c = static_cast<char>(random_.Below(256));  // nothing to compress
    }
    WriteContext context{batch_, leases_, changes_};
    ASSERT_TRUE(store_->Put({.key = key, .value = value}, context).ok());
    values_[key] = std::move(value);
    if (++puts_ % 100 == 0) {
      EndBatch();
    }
  }
  void EndBatch() {
    ASSERT_TRUE(backend_->Write(batch_, {Index(++applied_), Term(1)}).ok());
    batch_.Clear();
    store_->Publish({});
  }
  // Some keys with a zero in them, with many versions, or with a big value.
  void Fill(uint64_t keys) {
    for (uint64_t i = 0; i < keys; ++i) {
      std::string key = "/objects/" + std::to_string(i * 7919 % keys + 1'000'000);
      if (i % 50 == 0) {
        key += std::string("\0\xFF\0x", 4);
      }
      const int versions = i % 97 == 0 ? 20 : 1;
      for (int v = 0; v < versions; ++v) {
        Put(key, i % 333 == 0 ? 5000 : 200);
      }
    }
    EndBatch();
  }
  void ExpectAll(size_t chunk_bytes) {
    auto opened = store_->View().OpenRange({.key = "/", .range_end = "0"});
    ASSERT_TRUE(opened.ok() && opened->ok());
    RangeCursor& cursor = **opened;
    BufferChain all;
    while (!cursor.done()) {
      const size_t had = all.size();
      BufferChain chunk;
      ASSERT_TRUE(cursor.Read(chunk_bytes, &chunk).ok());
      all.Append(std::move(chunk));
      ASSERT_GT(all.size(), had);
    }
    EXPECT_EQ(all.size(), cursor.encoded_bytes());
    const Buffer bytes = all.Flatten();
    WireReader reader(bytes.view());
    auto expected = values_.begin();
    for (; reader.Next(); ++expected) {
      ASSERT_NE(expected, values_.end());
      Record record;
      ASSERT_TRUE(DecodeRecord(reader.bytes(), &record));
      ASSERT_EQ(record.key, expected->first);
      ASSERT_EQ(record.value, expected->second);
    }
    EXPECT_TRUE(reader.ok());
    EXPECT_EQ(expected, values_.end());
  }

  // As the engine's newest file of options says.
  bool EngineCompacts() const {
    std::filesystem::path newest;
    for (const auto& file : std::filesystem::directory_iterator(dir_)) {
      if (file.path().filename().string().starts_with("OPTIONS-")) {
        newest = std::max(newest, file.path());
      }
    }
    std::ifstream in(newest);
    const std::string text((std::istreambuf_iterator<char>(in)), {});
    EXPECT_TRUE(text.find("disable_auto_compactions=") != std::string::npos);
    return text.find("disable_auto_compactions=false") != std::string::npos;
  }

  const std::string dir_ =
      std::filesystem::temp_directory_path() /
      ("mainstay-many-keys-" +
       std::string(testing::UnitTest::GetInstance()->current_test_info()->name()));
  const IndexFile saved_index_{&PosixFileSystem(), dir_ + "/key-index"};
  std::unique_ptr<backend::Backend> backend_;
  std::unique_ptr<Store> store_;
  backend::WriteBatch batch_;
  NoLeases leases_;
  std::vector<LeaseChange> changes_;
  SeededRandom random_{11};
  std::map<std::string, std::string> values_;
  uint64_t applied_ = 0;
  uint64_t puts_ = 0;
};

TEST_F(ManyKeysTest, M20SortedRangesShareABudget) {
  sort_bytes_max_ = 24'000;  // 1,500 selected keys
  Open();
  Fill(1000);
  RangeRequest range{.key = "/", .range_end = "0"};
  range.sort_order = SortOrder::kDescend;
  {
    const auto unread = store_->View().OpenRange(range);
    ASSERT_TRUE(unread.ok());
    EXPECT_TRUE(absl::IsResourceExhausted(store_->View().OpenRange(range).status()));
    RangeRequest last_key = range;
    last_key.limit = 1;
    EXPECT_TRUE(store_->View().OpenRange(last_key).ok());
    ExpectAll(1000);
  }
  range.sort_target = SortTarget::kValue;
  EXPECT_TRUE(absl::IsResourceExhausted(store_->View().OpenRange(range).status()));
  range.sort_target = SortTarget::kMod;
  EXPECT_TRUE(store_->View().OpenRange(range).ok()) << "all of it was given back";
}

TEST_F(ManyKeysTest, SeveralThreadsLoadWhatOneWrote) {
  Fill(30'000);
  ASSERT_TRUE(backend_->Flush().ok());
  ASSERT_TRUE(backend_->CompactAll(nullptr).ok());
  // As many keys in each part, by and large.
  const std::vector<std::string> cuts = backend_->Cuts("k", "l", 4);
  ASSERT_EQ(cuts.size(), 3U);
  for (size_t i = 0; i < cuts.size(); ++i) {
    size_t keys = 0;
    const std::string lower = i == 0 ? "k" : cuts[i - 1];
    for (auto it = backend_->NewIterator(nullptr, lower, cuts[i]); it->Valid(); it->Next()) {
      ++keys;
    }
    EXPECT_GT(keys, 5'000U);
    EXPECT_LT(keys, 20'000U);
  }
  const int64_t revision = store_->View().revision();
  const int64_t bytes = store_->logical_bytes();
  Open();
  EXPECT_EQ(store_->View().revision(), revision);
  EXPECT_EQ(store_->logical_bytes(), bytes);
  ExpectAll(256 << 10);
  // What held the engine's own work back during the load is gone.
  Fill(3'000);
  ASSERT_TRUE(backend_->Flush().ok());
  ExpectAll(256 << 10);
}

TEST_F(ManyKeysTest, ASavedIndexSparesAStartTheRecords) {
  Fill(30'000);
  EXPECT_EQ(backend_->ContentName(), "") << "some of it is in memory only";
  ASSERT_TRUE(backend_->Flush().ok());
  const std::string content = backend_->ContentName();
  ASSERT_NE(content, "");
  ASSERT_TRUE(store_->SaveIndex(saved_index_, [] { return true; }).ok());
  const int64_t revision = store_->View().revision();
  const int64_t bytes = store_->logical_bytes();
  Open();
  EXPECT_EQ(backend_->ContentName(), content);
  EXPECT_FALSE(saved_index_.files->Exists(saved_index_.path));
  EXPECT_EQ(store_->View().revision(), revision);
  EXPECT_EQ(store_->logical_bytes(), bytes);
  ExpectAll(256 << 10);
  Fill(1);
  ASSERT_TRUE(backend_->Flush().ok());
  EXPECT_NE(backend_->ContentName(), content);
}

// The index alone would not show it until somebody reads there.
TEST_F(ManyKeysTest, DamagedRecordsAreFoundAtTheStartWithASavedIndexToo) {
  Fill(3'000);
  ASSERT_TRUE(backend_->Flush().ok());
  ASSERT_TRUE(store_->SaveIndex(saved_index_, [] { return true; }).ok());
  store_ = nullptr;
  backend_ = nullptr;
  for (const auto& file : std::filesystem::directory_iterator(dir_)) {
    if (file.path().extension() == ".sst") {
      std::fstream out(file.path(), std::ios::in | std::ios::out | std::ios::binary);
      out.seekp(static_cast<std::streamoff>(file.file_size() / 2));
      out << "damage";
    }
  }
  backend_ = backend::OpenRocks(dir_, {.on_error = nullptr}).value();
  EXPECT_TRUE(absl::IsDataLoss(Store::Open(*backend_, {.saved_index = saved_index_}).status()));
  Store::Options without;
  EXPECT_TRUE(absl::IsDataLoss(Store::Open(*backend_, without).status()));
}

// A member that was defragmenting took a minute to stop.
TEST_F(ManyKeysTest, CompactAllEndsWhenCanceled) {
  Status compacted;
  while (compacted.ok()) {  // it may be done before
    Fill(3'000);
    std::atomic<bool> canceled = false;
    std::thread compacts([&] { compacted = backend_->CompactAll(&canceled); });
    canceled = true;
    compacts.join();
  }
  EXPECT_TRUE(backend_->CompactAll(nullptr).ok());
}

TEST_F(ManyKeysTest, TheEngineLeavesLoadingTheCoresAndCompactsFromTheFirstWriteOn) {
  Fill(100);
  Open();
  EXPECT_FALSE(EngineCompacts());
  Fill(100);
  EXPECT_TRUE(EngineCompacts());
}

TEST_F(ManyKeysTest, AListThatComesAgainIsSoonCached) {
  Fill(30'000);
  const auto pages_cached = [&] {
    int cached = 0;
    for (int page = 0; page < 50; ++page) {
      const std::string from = "/objects/" + std::to_string(1'005'000 + page * 60);
      const std::string to = "/objects/" + std::to_string(1'005'060 + page * 60);
      cached += store_->View().AnswersWithoutDisk({.key = from, .range_end = to}) ? 1 : 0;
    }
    return cached;
  };
  EXPECT_LT(pages_cached(), 10);
  for (int i = 0; i < 200; ++i) {
    const auto list =
        store_->View().Range({.key = "/objects/1005000", .range_end = "/objects/1008000"});
    ASSERT_TRUE(list.ok() && list->ok());
    ASSERT_EQ((*list)->kvs.size(), 3'000U);
  }
  EXPECT_EQ(pages_cached(), 50);
}

TEST_F(ManyKeysTest, ListsAreRightWhereverRecordsLie) {
  Fill(30'000);
  ExpectAll(256 << 10);
  // A stretch in the middle that the cache holds, and one that it holds in part.
  for (int i = 0; i < 4'000; ++i) {
    Put("/objects/" + std::to_string(1'010'000 + i), 200);
    if (i % 3 == 0) {
      Put("/objects/" + std::to_string(1'020'000 + i), 200);
    }
  }
  EndBatch();
  ExpectAll(1);
  ExpectAll(10'000);
  ExpectAll(1 << 30);
}

}  // namespace
}  // namespace mainstay::mvcc
