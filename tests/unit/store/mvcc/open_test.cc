// Tests how a store opens: when it trusts an index checkpoint, what it replays, and which faults it
// reports. Also tests that writing a checkpoint leaves a store that opens correctly.
#include <gtest/gtest.h>

#include <algorithm>
#include <future>
#include <memory>
#include <string>

#include "base/common/parallel.h"
#include "store/mvcc/entries.h"
#include "store/mvcc/store.h"
#include "tests/sim/disk.h"
#include "tests/unit/store/mvcc/heap_growth.h"
#include "tests/unit/store/mvcc/probed_backend.h"

namespace mainstay::mvcc::opening {
namespace {

constexpr char kPath[] = "/store/key-index";

class StoreOpenTest : public testing::Test, private LeaseLookup {
 protected:
  StoreOpenTest() {
    EXPECT_TRUE(disk_.MakeDirs("/store").ok());
    EXPECT_EQ(Open(), Status());
  }
  bool Exists(LeaseId) const override { return false; }

  Status Open() {
    store_ = nullptr;
    MS_ASSIGN_OR_RETURN(store_, Store::Open(backend_, options_));
    return Status();
  }
  void Commit() {
    ASSERT_TRUE(backend_.Write(batch_, {Index(++applied_), Term(1)}).ok());
    batch_.Clear();
    if (store_ != nullptr) {
      store_->Publish(nullptr);
    }
  }
  void Put(std::initializer_list<std::string_view> keys) {
    WriteContext context{batch_, *this};
    for (const std::string_view key : keys) {
      ASSERT_TRUE(store_->Put({.key = key, .value = "v"}, context).ok());
    }
    Commit();
  }
  void Compact() {
    ASSERT_EQ(store_->Compact(store_->revision(), batch_), Error::kOk);
    for (Commit(); store_->compacting(); Commit()) {
      ASSERT_TRUE(store_->CompactSome(batch_)) << "a view is held";
    }
  }
  Status Save() { return store_->WriteIndexCheckpoint({}, random_); }
  // Opens the store again, and expects the same content. A rejected checkpoint gets deleted.
  void ExpectSameAfterOpen(bool uses_checkpoint) {
    const int64_t revision = store_->revision(), bytes = store_->logical_bytes();
    ASSERT_EQ(Open(), Status());
    store_->CheckInvariants();
    EXPECT_EQ(store_->revision(), revision);
    EXPECT_EQ(store_->logical_bytes(), bytes);
    EXPECT_EQ(disk_.Exists(kPath), uses_checkpoint);
  }

  // These methods fill the backend without a store. Commit() writes what they add.
  void AddVersions(std::string_view key, int64_t count) {
    uint64_t address = backend_.records_end();
    for (int64_t i = 1; i <= count; ++i) {
      AddRecord(batch_, &address, {i + 1, 0}, /*tombstone=*/false, {key, "", 2, i + 1, i}, "kv");
    }
  }
  void AddEntryWithoutRecord(uint64_t address) {
    backend::WriteBatch other;
    AddRecord(other, "k", {.mod = 2, .address = address, .bytes = 2}, Buffer::Copy("kv"));
    batch_.Put(other.at(0).key, other.at(0).value);
  }

  const SingleThreadedScope single_threaded_;
  sim::Disk disk_;
  ProbedBackend backend_;
  SeededRandom random_{1};
  Store::Options options_{
      .record_cache_bytes = 1 << 20, .compaction_batch = 1, .index_checkpoint = {&disk_, kPath}};
  std::unique_ptr<Store> store_;
  backend::WriteBatch batch_;
  uint64_t applied_ = 0;
};

// ---- Writing a checkpoint

TEST_F(StoreOpenTest, AStoreInMemoryOrWithoutAPathWritesNoCheckpoint) {
  EXPECT_EQ(Store::Open(*backend_.memory, options_).value()->WriteIndexCheckpoint(), Status());
  EXPECT_EQ(Store::Open(backend_, {}).value()->WriteIndexCheckpoint(), Status());
  EXPECT_EQ(disk_.steps(), 0u);
}

TEST_F(StoreOpenTest, TheLagCountsTheChangesSinceTheCheckpointAcrossARestart) {
  Put({"a", "a", "b"});
  ASSERT_EQ(Save(), Status());
  EXPECT_EQ(store_->index_lag().changes, 0);
  Put({"c"});
  Compact();
  EXPECT_EQ(store_->index_lag().changes, 2);
  ExpectSameAfterOpen(/*uses_checkpoint=*/true);
  EXPECT_EQ(store_->index_lag().changes, 2);
}

TEST_F(StoreOpenTest, ACompactionDuringTheFirstCheckpointNeitherWaitsNorSpoilsIt) {
  Put({"a", "a", "b", "b", "c", "c"});
  disk_.FailWhen([this](const sim::DiskStep& step) {
    if (step.kind == sim::DiskStep::Kind::kSync) {
      Compact();
    }
    return Status();
  });
  ASSERT_EQ(Save(), Status());
  EXPECT_EQ(store_->entries_removed(), 3);
  ExpectSameAfterOpen(/*uses_checkpoint=*/true);
}

TEST_F(StoreOpenTest, ACheckpointSurvivesAPowerCutOnceItHasItsName) {
  Put({"a"});
  ASSERT_EQ(Save(), Status());
  ASSERT_TRUE(disk_.SyncDir("/store").ok());
  disk_.PowerOff();
  disk_.PowerOn(sim::Survival::kNothing, random_);
  backend_.memory = backend_.memory->AfterCrash();
  ExpectSameAfterOpen(/*uses_checkpoint=*/true);
}

TEST_F(StoreOpenTest, NothingRemainsOfAnUnfinishedCheckpoint) {
  disk_.SetContent(std::string(kPath) + ".tmp", std::string(1000, '?'));
  ASSERT_EQ(Save(), Status());
  EXPECT_LT(disk_.Content(kPath).size(), 1000u);
  ExpectSameAfterOpen(/*uses_checkpoint=*/true);
}

TEST_F(StoreOpenTest, AFailureAtAnyStepLeavesThePreviousCheckpointInUse) {
  const Status error = Unavailable("injected");
  Put({"a"});
  const uint64_t steps_before = disk_.steps();
  ASSERT_EQ(Save(), Status());
  for (uint64_t step = disk_.steps() - steps_before; step > 0; --step) {
    SCOPED_TRACE(step);
    Put({"a"});
    disk_.FailAt(disk_.steps() + step, error);
    EXPECT_EQ(Save(), error);
    EXPECT_EQ(store_->index_lag().changes, 1);
    EXPECT_EQ(disk_.FilesBelow("/store").size(), 1u);
    ExpectSameAfterOpen(/*uses_checkpoint=*/true);
    ASSERT_EQ(Save(), Status());
  }
}

TEST_F(StoreOpenTest, ACheckpointDoesNotTakeTheLastSpaceOfTheDisk) {
  disk_.SetCapacity(1 << 20);
  EXPECT_TRUE(absl::IsResourceExhausted(Save()));
  EXPECT_TRUE(disk_.FilesBelow("/store").empty());
}

TEST_F(StoreOpenTest, ACheckpointEndsWhenTheContentOfItsStoreIsReplaced) {
  ProbedBackend snapshot;
  std::unique_ptr<Store> old;
  const WorkControl replace = WorkControl::While([&] {
    old = store_->Exchange(Store::Open(snapshot, {}).value(), [](int64_t) {});
    return true;
  });
  EXPECT_TRUE(absl::IsUnavailable(store_->WriteIndexCheckpoint(replace)));
  store_ = nullptr;
}

TEST_F(StoreOpenTest, ACheckpointEndsWhileItsStoreHandsOverItsContent) {
  std::promise<void> started, handing_over;
  const WorkControl pause = WorkControl::While([&] {
    started.set_value();
    handing_over.get_future().wait();
    return true;
  });
  std::future<Status> saved =
      std::async(std::launch::async, [&] { return store_->WriteIndexCheckpoint(pause); });
  started.get_future().wait();
  ProbedBackend other;
  Store::Open(other, {}).value()->Exchange(std::move(store_), [&](int64_t) {
    handing_over.set_value();
    EXPECT_TRUE(absl::IsUnavailable(saved.get()));
  });
}

// ---- Using a checkpoint

TEST_F(StoreOpenTest, TheCheckpointOfAnotherStoreIsDeleted) {
  ProbedBackend other;
  Put({"a"});
  for (int own_checkpoints = 0; own_checkpoints < 3; ++own_checkpoints) {
    ASSERT_EQ(Store::Open(other, options_).value()->WriteIndexCheckpoint({}, random_), Status());
    ExpectSameAfterOpen(/*uses_checkpoint=*/false);
    ASSERT_EQ(Save(), Status());
  }
}

TEST_F(StoreOpenTest, ACheckpointThatIsAheadOfTheBackendIsDeletedAndFreed) {
  const std::string long_key(100'000, 'k');
  for (const bool compacts : {false, true}) {
    SCOPED_TRACE(compacts ? "ahead by a compaction" : "ahead by a put");
    Put({long_key, "a", "a"});
    const int64_t bytes = store_->logical_bytes();
    ASSERT_TRUE(backend_.Flush().ok());
    std::unique_ptr<backend::MemoryBackend> earlier = backend_.memory->AfterCrash();
    compacts ? Compact() : Put({"b"});
    ASSERT_EQ(Save(), Status());
    // The backend returns to its earlier state, but still knows the ID of the checkpoint.
    std::string ids;
    ASSERT_TRUE(backend_.Get(nullptr, "i", &ids).value());
    backend_.memory = std::move(earlier);
    ASSERT_TRUE(backend_.PutLocalEntry("i", ids).ok());
    const std::string file = disk_.Content(kPath);
    const auto open = [&] {
      disk_.SetContent(kPath, file);
      ASSERT_EQ(Open(), Status());
      EXPECT_EQ(store_->logical_bytes(), bytes);
      EXPECT_FALSE(disk_.Exists(kPath));
      EXPECT_TRUE(disk_.SyncDir("/store").ok());
    };
    EXPECT_LT(HeapBytesLeftBy(open), kHeapNoiseBytes);
  }
}

TEST_F(StoreOpenTest, AMalformedRemovalAfterTheCheckpointIsDataLoss) {
  ASSERT_EQ(Save(), Status());
  batch_.Put(RemovalEntryKey(0), "\x80");
  Commit();
  EXPECT_TRUE(absl::IsDataLoss(Open()));
}

// ---- Reading the backend

TEST_F(StoreOpenTest, EachFailedReadIsReported) {
  Put({"a", "a", "b", "b"});
  ASSERT_EQ(Save(), Status());
  Put({"c"});
  Compact();
  const Status error = Unavailable("injected");
  for (int failing = 1, reads = 1; reads >= failing - 1; ++failing) {
    reads = 0;
    backend_.on_read = [&](std::string_view key) {
      // Without the IDs of its checkpoints, the store would only rebuild its index.
      return key != "i" && ++reads == failing ? error : Status();
    };
    const Status status = Open();
    EXPECT_EQ(status, reads >= failing ? error : Status()) << "read " << failing;
  }
}

TEST_F(StoreOpenTest, AFailedReadIsReportedAfterMegabytesOfEntriesToo) {
  AddVersions(std::string(4 << 20, 'k'), 2);
  Commit();
  int reads = 0;
  backend_.on_read = [&](std::string_view key) {
    return key.starts_with(kRevisionEntries) && ++reads == 3 ? Unavailable("injected") : Status();
  };
  EXPECT_TRUE(absl::IsUnavailable(Open()));
}

TEST_F(StoreOpenTest, ALongHistoryIsReplayedInBoundedMemory) {
  constexpr int64_t kVersions = 64, kKeyBytes = 256 << 10;
  AddVersions(std::string(kKeyBytes, 'k'), kVersions);
  Commit();
  const int64_t before = AllocatedHeapBytes();
  int64_t peak = before;
  backend_.on_read = [&](std::string_view) {
    peak = std::max(peak, AllocatedHeapBytes());
    return Status();
  };
  ASSERT_EQ(Open(), Status());
  EXPECT_LT(peak - before, kVersions * kKeyBytes * 3 / 4);
  EXPECT_EQ(store_->revision(), kVersions + 1);
  EXPECT_EQ(store_->logical_bytes(), kVersions * LogicalBytes(KeyVersion{.bytes = 2}));
}

TEST_F(StoreOpenTest, ManyEntriesAreNotAllReadBeforeTheFirstIsUsed) {
  constexpr int64_t kVersions = 17'000;
  AddVersions("k", kVersions);
  AddEntryWithoutRecord(1 << 30);
  Commit();
  int64_t reads = 0;
  backend_.on_read = [&](std::string_view) {
    ++reads;
    return Status();
  };
  EXPECT_TRUE(absl::IsDataLoss(Open()));
  EXPECT_LT(reads, kVersions);
}

TEST_F(StoreOpenTest, AnEntryThatPointsBeyondTheValueLogIsDataLoss) {
  AddVersions("k", 1);
  Commit();
  for (const uint64_t address : {uint64_t{1}, backend_.records_end(), UINT64_MAX - 5}) {
    AddEntryWithoutRecord(address);
    Commit();
    EXPECT_TRUE(absl::IsDataLoss(Open())) << address;
  }
}

// A snapshot of etcd may have neither a scheduled compaction nor the last tombstones.
TEST_F(StoreOpenTest, AFinishedCompactionAloneSetsBothRevisions) {
  backend::PutBucketEntry(batch_, "meta", "finishedCompactRev", RevisionKey({9, 0}, false));
  Commit();
  ASSERT_EQ(Open(), Status());
  EXPECT_EQ(store_->compact_revision(), 9);
  EXPECT_EQ(store_->revision(), 9);
}

// ---- The file check

TEST_F(StoreOpenTest, TheErrorOfTheFileCheckIsReported) {
  backend_.on_check = [](const backend::CheckJob&) { return DataLoss("injected"); };
  EXPECT_EQ(Open(), DataLoss("injected"));
}

TEST_F(StoreOpenTest, TheFileCheckLearnsOfACompactionFromTheWalOrFromReadableEntries) {
  std::function<bool()> pending;
  backend_.on_check = [&](const backend::CheckJob& job) {
    pending = job.compaction_pending;
    return Status();
  };
  options_.last_compaction_entry = Index(1);
  ASSERT_EQ(Open(), Status());
  EXPECT_TRUE(pending());
  Put({"a"});
  EXPECT_FALSE(pending());
  ASSERT_EQ(store_->Compact(2, batch_), Error::kOk);
  Commit();
  EXPECT_TRUE(pending());
  for (const std::string_view unreadable : {"scheduledCompactRev", "finishedCompactRev"}) {
    backend_.on_read = [unreadable](std::string_view key) {
      return key.ends_with(unreadable) ? Unavailable("injected") : Status();
    };
    EXPECT_FALSE(pending()) << unreadable;
  }
}

}  // namespace
}  // namespace mainstay::mvcc::opening
