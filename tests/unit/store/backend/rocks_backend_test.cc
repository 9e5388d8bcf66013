// Tests how the RocksDB backend handles a failing, full or damaged disk. The disk is simulated.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <atomic>
#include <cerrno>
#include <chrono>
#include <thread>

#include "base/common/coding.h"
#include "base/common/crc32c.h"
#include "base/common/log.h"
#include "store/backend/backend.h"
#include "store/backend/rocks_support.h"
#include "tests/sim/rocks_disk.h"

namespace mainstay::backend {
namespace {

using sim::DiskStep;
using ::testing::HasSubstr;
using ::testing::IsEmpty;

std::optional<RecordRef> DecodeTestEntry(std::string_view value) {
  if (value.size() != 16) {
    return std::nullopt;
  }
  return RecordRef{LoadBE64(value.data()), static_cast<uint32_t>(LoadBE64(value.data() + 8))};
}

// Waits for one of the backend's threads to make `done` true. Returns false if that never happens.
bool Eventually(const std::function<bool()>& done) {
  const auto end = std::chrono::steady_clock::now() + std::chrono::seconds(100);
  while (!done() && std::chrono::steady_clock::now() < end) {
    std::this_thread::yield();
  }
  return done();
}

class RocksBackendTest : public ::testing::Test {
 protected:
  void SetUp() override {
    SetLogLevel(LogLevel::kFatal);
    ASSERT_EQ(disk.MakeDirs("/member"), absl::OkStatus());
    ASSERT_EQ(Open(), absl::OkStatus());
    ASSERT_EQ(disk.SyncDir("/member"), absl::OkStatus());
  }
  void TearDown() override { SetLogLevel(LogLevel::kInfo); }

  Status Open() {
    store.reset();
    options.environment = &rocks_disk.environment();
    options.on_error = [this](const Status&) { ++errors_reported; };
    MS_ASSIGN_OR_RETURN(store, OpenRocks("/member/store", options));
    return absl::OkStatus();
  }
  void LoseUnsyncedData() {
    disk.PowerOff();
    store.reset();
    disk.FailWhen(nullptr);
    disk.PowerOn(sim::Survival::kNothing, random);
  }
  Status Write(const WriteBatch& batch) {
    return store->Write(batch, {store->applied().index.Next(), Term(1)});
  }
  static std::string KeyOf(RecordRef ref) {
    std::string key = "r";
    AppendBE64(&key, ref.address);
    return key;
  }
  static std::string EntryOf(RecordRef ref) {
    std::string entry;
    AppendBE64(&entry, ref.address);
    AppendBE64(&entry, ref.bytes);
    return entry;
  }
  // Writes a record of `bytes` bytes and an entry that refers to it, and sets `last`.
  Status Put(size_t bytes = 100, bool wrong_crc = false) {
    const std::string value(bytes, 'v');
    const uint32_t crc = Crc32c(value) + (wrong_crc ? 1 : 0);
    const NewRecord record{store->records_end(), crc, Buffer::Copy(value)};
    last = record.ref();
    WriteBatch batch;
    batch.Put(KeyOf(last), EntryOf(last));
    batch.AddRecord(record);
    return Write(batch);
  }
  Status PutAndFlush(size_t bytes = 100) {
    MS_RETURN_IF_ERROR(Put(bytes));
    return store->Flush();
  }
  Status Delete(RecordRef ref) {
    WriteBatch batch;
    batch.Delete(KeyOf(ref));
    return Write(batch);
  }
  Status ReadLast() {
    return store->ReadRecords(nullptr, {&last, 1}, [&](size_t, std::string_view record) {
      EXPECT_EQ(record, std::string(last.bytes, 'v'));
    });
  }
  Status CheckFiles() {
    return store->CheckFiles({"r", "s", DecodeTestEntry, [this] {
                                ++pending_queries;
                                return compaction_pending.load();
                              }});
  }
  Status CollectAll() { return store->CollectGarbage({"r", "s", DecodeTestEntry, true}); }
  std::vector<std::string> Files(std::string_view part) {
    std::vector<std::string> paths = disk.FilesBelow("/member/store");
    std::erase_if(paths, [&](const std::string& path) { return path.find(part) == path.npos; });
    return paths;
  }
  void Fail(DiskStep::Kind kind, std::string_view suffix) {
    disk.FailWhen([=](const DiskStep& step) {
      return step.kind == kind && step.path.ends_with(suffix) ? Internal("injected") : Status();
    });
  }
  bool EventuallyDamaged() {
    return Eventually([&] { return absl::IsDataLoss(store->failure()); });
  }

  sim::RocksDisk rocks_disk;
  sim::Disk& disk = rocks_disk.disk();
  SeededRandom random{1};
  RocksOptions options;
  RecordRef last;
  std::atomic<int> errors_reported = 0;
  std::atomic<int> pending_queries = 0;
  std::atomic<bool> compaction_pending = false;
  std::unique_ptr<Backend> store;
};

TEST_F(RocksBackendTest, APowerCutKeepsTheFlushedBatchesWithTheirRecords) {
  ASSERT_EQ(PutAndFlush(), absl::OkStatus());
  const RecordRef flushed = last;
  const uint64_t id = store->id();
  ASSERT_EQ(Put(), absl::OkStatus());
  LoseUnsyncedData();
  ASSERT_EQ(Open(), absl::OkStatus());
  EXPECT_EQ(store->applied().index, Index(1));
  EXPECT_EQ(store->records_end(), flushed.end());
  EXPECT_EQ(store->id(), id);
  last = flushed;
  EXPECT_EQ(ReadLast(), absl::OkStatus());
}

TEST_F(RocksBackendTest, AFlushThatFailsAtAnyStepIsReportedOrDurable) {
  int failed = 0;
  for (int step = 1; step <= 12; ++step) {
    SCOPED_TRACE(step);
    ASSERT_EQ(Put(), absl::OkStatus());
    const Index written = store->applied().index;
    // Do not count removals. RocksDB removes obsolete files in the background, and such a removal
    // would take the failure that is meant for the flush.
    disk.FailWhen([left = step](const DiskStep& next) mutable {
      return next.kind != DiskStep::Kind::kRemove && --left == 0 ? Internal("injected") : Status();
    });
    const bool flushed = store->Flush().ok();
    EXPECT_EQ(store->flushed_applied_index() == written, flushed);
    EXPECT_TRUE(flushed || Eventually([&] { return !store->failure().ok(); }));
    failed += flushed ? 0 : 1;
    LoseUnsyncedData();
    ASSERT_EQ(Open(), absl::OkStatus());
    EXPECT_TRUE(!flushed || store->applied().index == written);
    EXPECT_EQ(CheckFiles(), absl::OkStatus());
  }
  EXPECT_GE(failed, 6);
}

TEST_F(RocksBackendTest, NoTableIsCreatedIfTheValueLogCannotBeSynced) {
  Fail(DiskStep::Kind::kSync, ".rec");
  EXPECT_THAT(Message(PutAndFlush()), HasSubstr("injected"));
  EXPECT_THAT(Files(".sst"), IsEmpty());
  // A second sync could succeed although the kernel has dropped the data.
  disk.FailWhen(nullptr);
  store->RequestFlush();
  EXPECT_FALSE(CollectAll().ok());
  EXPECT_EQ(store->flushed_applied_index(), Index(0));
  EXPECT_THAT(Message(store->failure()), HasSubstr("injected"));
  EXPECT_EQ(errors_reported, 1);
}

TEST_F(RocksBackendTest, AFullDiskIsFatalButDoesNotHideLaterDamage) {
  ASSERT_EQ(PutAndFlush(), absl::OkStatus());
  disk.SetCapacity(0);
  ASSERT_EQ(Delete({.address = 1000}), absl::OkStatus());
  EXPECT_TRUE(absl::IsResourceExhausted(store->Flush()));
  EXPECT_TRUE(Eventually([&] { return absl::IsResourceExhausted(store->failure()); }));
  disk.FlipBit(Files(".rec").at(0), 40, 0);
  EXPECT_TRUE(absl::IsDataLoss(ReadLast()));
  EXPECT_TRUE(absl::IsDataLoss(store->failure()));
}

TEST_F(RocksBackendTest, AFailedBackgroundWriteOfValuesFailsAllLaterWrites) {
  Fail(DiskStep::Kind::kWrite, ".rec");
  ASSERT_EQ(Put(300 << 10), absl::OkStatus());
  ASSERT_TRUE(Eventually([&] { return !store->failure().ok(); }));
  disk.FailWhen(nullptr);
  EXPECT_THAT(Message(Put()), HasSubstr("injected"));
  EXPECT_THAT(Message(Write({})), HasSubstr("injected"));
}

TEST_F(RocksBackendTest, LargeValuesStartAFlushAlthoughTheMemtableIsNearlyEmpty) {
  options.memtable_bytes = 100 << 10;
  ASSERT_EQ(Open(), absl::OkStatus());
  ASSERT_EQ(Put(300 << 10), absl::OkStatus());
  EXPECT_TRUE(Eventually([&] { return store->flushed_applied_index() == Index(1); }));
  EXPECT_EQ(store->unflushed_bytes(), 0U);
}

TEST_F(RocksBackendTest, ABatchThatWasBuiltFromDamagedDataMarksTheStoreAsDamaged) {
  WriteBatch batch;
  batch.Invalidate(DataLoss("bad value"));
  EXPECT_TRUE(absl::IsDataLoss(Write(batch)));
  EXPECT_TRUE(absl::IsDataLoss(store->failure()));
  EXPECT_EQ(store->applied().index, Index(0));
}

TEST_F(RocksBackendTest, AFailedRocksDbCompactionIsNotFatal) {
  ASSERT_EQ(PutAndFlush(), absl::OkStatus());
  ASSERT_EQ(PutAndFlush(), absl::OkStatus());
  Fail(DiskStep::Kind::kWrite, ".sst");
  EXPECT_THAT(Message(CollectAll()), HasSubstr("injected"));
  disk.FailWhen(nullptr);
  EXPECT_EQ(PutAndFlush(), absl::OkStatus());
  EXPECT_EQ(CollectAll(), absl::OkStatus());
  EXPECT_EQ(store->failure(), absl::OkStatus());
}

TEST_F(RocksBackendTest, ADamagedTableFailsReadsAndIsConfirmedByTheScrubber) {
  WriteBatch batch;
  batch.Put("a", std::string(100 << 10, 'a'));  // This entry has a block of the table to itself.
  ASSERT_EQ(Write(batch), absl::OkStatus());
  ASSERT_EQ(store->Flush(), absl::OkStatus());
  store.reset();
  const std::string table = Files(".sst").at(0);
  disk.FlipBit(table, 100, 0);
  ASSERT_EQ(Open(), absl::OkStatus());
  EXPECT_THAT(Message(CheckFiles()), HasSubstr(table + " does not match its checksum"));
  std::string value;
  EXPECT_TRUE(absl::IsDataLoss(store->Get(nullptr, "a", &value).status()));
  EXPECT_TRUE(absl::IsDataLoss(store->NewIterator(nullptr, "a", "b")->status()));
  EXPECT_TRUE(EventuallyDamaged());
}

TEST_F(RocksBackendTest, ATruncatedManifestIsReportedAndNoTableIsDeleted) {
  ASSERT_EQ(PutAndFlush(), absl::OkStatus());
  const std::string manifest = Files("MANIFEST").back();
  const std::string earlier = disk.Content(manifest);
  ASSERT_EQ(PutAndFlush(), absl::OkStatus());
  store.reset();
  disk.SetContent(manifest, earlier);
  const Status opened = Open();
  EXPECT_TRUE(absl::IsDataLoss(opened));
  EXPECT_THAT(Message(opened), HasSubstr("ends at index 1, but the store has been at 2"));
  EXPECT_EQ(Files(".sst").size(), 2U);
}

TEST_F(RocksBackendTest, AManifestRecordWithAnUnwrittenSectorIsIgnoredUnlessItWasSynced) {
  ASSERT_EQ(PutAndFlush(), absl::OkStatus());
  ASSERT_EQ(Open(), absl::OkStatus());
  const std::string flushed_before = disk.Content("/member/store/flushed");
  WriteBatch batch;
  batch.Put(std::string(3000, 'a'), "");  // The MANIFEST record holds the table's first key.
  ASSERT_EQ(Write(batch), absl::OkStatus());
  ASSERT_EQ(store->Flush(), absl::OkStatus());
  store.reset();
  const std::string manifest = Files("MANIFEST").back();
  std::string torn = disk.Content(manifest);
  torn.replace((torn.size() / sim::kSectorBytes - 2) * sim::kSectorBytes, sim::kSectorBytes,
               sim::kSectorBytes, '\0');
  disk.SetContent(manifest, torn);
  EXPECT_TRUE(absl::IsDataLoss(Open()));
  EXPECT_EQ(Files(".sst").size(), 2U);

  // After a power cut during the append, the second flush would never have been recorded.
  disk.SetContent("/member/store/flushed", flushed_before);
  ASSERT_EQ(Open(), absl::OkStatus());
  EXPECT_EQ(store->applied().index, Index(1));
  EXPECT_EQ(ReadLast(), absl::OkStatus());
}

TEST_F(RocksBackendTest, ADamagedManifestOrAMissingCurrentFileIsReportedAndNoTableIsDeleted) {
  ASSERT_EQ(PutAndFlush(), absl::OkStatus());
  store.reset();
  disk.FlipBit(Files("MANIFEST").back(), 10, 0);
  EXPECT_TRUE(absl::IsDataLoss(Open()));
  disk.Damage("/member/store/CURRENT", sim::DamageKind::kRemoved, random);
  EXPECT_THAT(Message(Open()), HasSubstr("CURRENT is missing"));
  EXPECT_EQ(Files(".sst").size(), 1U);
}

TEST_F(RocksBackendTest, AnUnreadableFileFailsOpenWithoutCountingAsDamage) {
  ASSERT_EQ(PutAndFlush(), absl::OkStatus());
  store.reset();
  for (const std::string part : {"flushed", "MANIFEST", ".rec"}) {
    disk.FailReadsWhile([part](const std::string& path) { return path.find(part) != path.npos; });
    const Status opened = Open();
    EXPECT_TRUE(absl::IsInternal(opened) && IsTransientDiskError(opened)) << opened;
  }
  disk.FailReadsWhile(nullptr);
  ASSERT_EQ(Open(), absl::OkStatus());
  EXPECT_EQ(ReadLast(), absl::OkStatus());
}

TEST_F(RocksBackendTest, ReadsThatFailBrieflyAreRetried) {
  ASSERT_EQ(PutAndFlush(), absl::OkStatus());
  store.reset();
  // Each thread sees every other read fail.
  disk.FailReadsWhile([](const std::string& path) {
    thread_local bool fails = false;
    return (path.ends_with(".sst") || path.ends_with(".rec")) && (fails = !fails);
  });
  ASSERT_EQ(Open(), absl::OkStatus());
  EXPECT_EQ(CheckFiles(), absl::OkStatus());
  EXPECT_GT(disk.refusals(), 0U);
}

TEST_F(RocksBackendTest, AReadErrorIsReportedUntilTheDiskRecovers) {
  ASSERT_EQ(PutAndFlush(), absl::OkStatus());
  disk.FailReadsWhile([](const std::string&) { return true; });
  EXPECT_TRUE(absl::IsInternal(ReadLast()));
  EXPECT_TRUE(absl::IsInternal(CheckFiles()));
  EXPECT_TRUE(Eventually([&] { return !store->read_error().ok(); }));
  disk.FailReadsWhile(nullptr);
  EXPECT_TRUE(Eventually([&] { return store->read_error().ok(); }));
  EXPECT_EQ(ReadLast(), absl::OkStatus());
  EXPECT_EQ(store->failure(), absl::OkStatus());
}

TEST_F(RocksBackendTest, ALargeStoreIsCheckedInTheBackground) {
  options.synchronous_check_bytes_max = 0;
  ASSERT_EQ(Open(), absl::OkStatus());
  ASSERT_EQ(Put(3 << 20), absl::OkStatus());  // The scrubber reaches the next record in step two.
  ASSERT_EQ(PutAndFlush(), absl::OkStatus());
  const std::string segment = Files(".rec").at(0);
  disk.FlipBit(segment, disk.Content(segment).size() - 1, 0);
  EXPECT_EQ(CheckFiles(), absl::OkStatus());
  EXPECT_TRUE(EventuallyDamaged());
}

TEST_F(RocksBackendTest, TheCheckFindsDamageToEveryByteOfACompressedValue) {
  ASSERT_EQ(PutAndFlush(5000), absl::OkStatus());
  const std::string segment = Files(".rec").at(0);
  const size_t block_bytes = disk.Content(segment).size();
  ASSERT_EQ(PutAndFlush(), absl::OkStatus());  // The check reads only this record in full.
  for (size_t at = 0; at < block_bytes; ++at) {
    ASSERT_EQ(Open(), absl::OkStatus());
    disk.FlipBit(segment, at, 0);
    EXPECT_TRUE(absl::IsDataLoss(CheckFiles())) << at;
    disk.FlipBit(segment, at, 0);
  }
}

// The block is intact, but holds another value than its entry says. A memory error during the
// compression has this effect.
TEST_F(RocksBackendTest, ASenderFindsAWrongValueThatTheCheckAtStartupMisses) {
  ASSERT_EQ(Put(5000, /*wrong_crc=*/true), absl::OkStatus());
  ASSERT_EQ(PutAndFlush(), absl::OkStatus());
  EXPECT_EQ(CheckFiles(), absl::OkStatus());
  store->CopySegments(*store->NewSnapshot()).value()->on_sent();
  EXPECT_TRUE(EventuallyDamaged());
}

TEST_F(RocksBackendTest, AWrongValueInAnIntactBlockCannotBlockGarbageCollectionUnnoticed) {
  ASSERT_EQ(Put(5000, /*wrong_crc=*/true), absl::OkStatus());
  ASSERT_EQ(Put(), absl::OkStatus());
  ASSERT_EQ(Delete(last), absl::OkStatus());
  ASSERT_EQ(PutAndFlush(), absl::OkStatus());
  ASSERT_EQ(CheckFiles(), absl::OkStatus());
  EXPECT_TRUE(absl::IsDataLoss(CollectAll()));
  EXPECT_TRUE(EventuallyDamaged());
}

TEST_F(RocksBackendTest, ARestartDoesNotCancelTheCheckOfACopiedValueLog) {
  ASSERT_EQ(Put(5000, /*wrong_crc=*/true), absl::OkStatus());
  const RecordRef wrong = last;
  ASSERT_EQ(PutAndFlush(), absl::OkStatus());
  const ValueLogIdentity identity{store->id(), last.end()};
  const std::string path = Files(".rec").at(0);
  const std::string segment = disk.Content(path);
  store.reset();
  ASSERT_EQ(disk.RemoveTree("/member/store"), absl::OkStatus());
  ASSERT_EQ(Open(), absl::OkStatus());
  disk.SetContent(path, segment);
  ASSERT_EQ(store->AdoptSegments(identity, Index(1)), absl::OkStatus());
  WriteBatch batch;
  batch.Put(KeyOf(wrong), EntryOf(wrong));
  batch.Put(KeyOf(last), EntryOf(last));
  ASSERT_EQ(Write(batch), absl::OkStatus());
  ASSERT_EQ(store->Flush(), absl::OkStatus());
  ASSERT_EQ(Open(), absl::OkStatus());
  EXPECT_EQ(ReadLast(), absl::OkStatus());
  EXPECT_EQ(CheckFiles(), absl::OkStatus());
  EXPECT_TRUE(EventuallyDamaged());
}

TEST_F(RocksBackendTest, ADamagedValueIsToleratedOnlyWhileACompactionIsPending) {
  ASSERT_EQ(PutAndFlush(), absl::OkStatus());
  disk.FlipBit(Files(".rec").at(0), 40, 0);
  EXPECT_TRUE(absl::IsDataLoss(CheckFiles()));
  compaction_pending = true;
  EXPECT_EQ(CheckFiles(), absl::OkStatus());
  // The scrubber asks once per attempt, and would normally give up after four attempts.
  EXPECT_TRUE(Eventually([&] { return pending_queries > 10; }));
  EXPECT_EQ(store->failure(), absl::OkStatus());
  compaction_pending = false;
  EXPECT_TRUE(EventuallyDamaged());
}

TEST_F(RocksBackendTest, AfterACleanStopADamagedBlockHeaderHidesNoLaterValues) {
  ASSERT_EQ(PutAndFlush(5000), absl::OkStatus());
  ASSERT_EQ(Delete(last), absl::OkStatus());
  ASSERT_EQ(PutAndFlush(), absl::OkStatus());  // Too small to be compressed against the first.
  store.reset();
  LoseUnsyncedData();
  const std::string path = Files(".rec").at(0);
  std::string content = disk.Content(path);
  content[0] ^= 1;
  disk.SetContent(path, content);
  ASSERT_EQ(Open(), absl::OkStatus());
  EXPECT_EQ(CheckFiles(), absl::OkStatus());
  EXPECT_EQ(ReadLast(), absl::OkStatus());
}

TEST_F(RocksBackendTest, APowerCutDuringACleanStopLosesNothing) {
  for (uint64_t round = 0; round < 60; ++round) {
    SCOPED_TRACE(round);
    ASSERT_EQ(PutAndFlush(5000), absl::OkStatus());
    disk.PowerOffAt(disk.steps() + 1 + round % 4);
    store.reset();
    disk.PowerOff();
    disk.PowerOn(sim::Survival::kRandom, random);
    ASSERT_EQ(Open(), absl::OkStatus());
    ASSERT_EQ(store->records_end(), last.end());
    ASSERT_EQ(CheckFiles(), absl::OkStatus());
  }
  EXPECT_EQ(Files(".rec").size(), 1u) << "a restart continues the active segment";
}

TEST_F(RocksBackendTest, GarbageCollectionDeletesNothingIfAnEntryIsMalformed) {
  ASSERT_EQ(Put(), absl::OkStatus());
  ASSERT_EQ(Delete(last), absl::OkStatus());
  ASSERT_EQ(store->PutLocalEntry("r", "malformed"), absl::OkStatus());
  EXPECT_TRUE(absl::IsDataLoss(CheckFiles()));
  EXPECT_TRUE(absl::IsDataLoss(CollectAll()));
  EXPECT_EQ(ReadLast(), absl::OkStatus());
  EXPECT_TRUE(EventuallyDamaged());
}

TEST_F(RocksBackendTest, GarbageCollectionStopsBeforeItFillsTheDisk) {
  ASSERT_EQ(Put(), absl::OkStatus());
  ASSERT_EQ(Delete(last), absl::OkStatus());
  ASSERT_EQ(Put(600 << 10), absl::OkStatus());
  disk.SetCapacity(1 << 20);
  EXPECT_TRUE(absl::IsResourceExhausted(CollectAll()));
  EXPECT_THAT(Files("packing.tmp"), IsEmpty());
  EXPECT_EQ(ReadLast(), absl::OkStatus());
  EXPECT_EQ(store->failure(), absl::OkStatus());
}

TEST_F(RocksBackendTest, ASmallDiskGetsNoCopyOfWhatASnapshotKeeps) {
  ASSERT_EQ(Put(), absl::OkStatus());
  ASSERT_EQ(Delete(last), absl::OkStatus());
  ASSERT_EQ(Put(600 << 10), absl::OkStatus());
  disk.SetCapacity(10 << 20);
  std::shared_ptr<const Snapshot> snapshot = store->NewSnapshot();
  EXPECT_TRUE(absl::IsUnavailable(CollectAll()));
  EXPECT_EQ(store->PinnedBytes(), 0U);
  snapshot.reset();
  EXPECT_EQ(CollectAll(), absl::OkStatus());
}

TEST_F(RocksBackendTest, ASnapshotKeepsACollectedRecordReadable) {
  ASSERT_EQ(Put(), absl::OkStatus());
  const std::shared_ptr<const Snapshot> snapshot = store->NewSnapshot();
  ASSERT_EQ(Delete(last), absl::OkStatus());
  ASSERT_EQ(CollectAll(), absl::OkStatus());
  EXPECT_TRUE(absl::IsNotFound(ReadLast()));
  EXPECT_EQ(store->ReadRecords(snapshot.get(), {&last, 1}, [](size_t, std::string_view) {}),
            absl::OkStatus());
}

TEST_F(RocksBackendTest, MalformedBookkeepingEntriesAreReportedAsDamage) {
  ASSERT_EQ(store->PutLocalEntry("e", "short"), absl::OkStatus());
  EXPECT_TRUE(absl::IsDataLoss(store->LastEntry().status()));
  ASSERT_EQ(store->PutLocalEntry("s", "short"), absl::OkStatus());
  ASSERT_EQ(store->Flush(), absl::OkStatus());
  EXPECT_THAT(Message(Open()), HasSubstr("applied position is malformed"));
}

// The power-cut test can expose a missing SyncDir() only if the simulated disk loses such changes.
TEST(SimulatedDiskTest, UnsyncedDirectoryChangesCanBeLostOutOfOrder) {
  int lost_both_copies = 0, lost_directory = 0;
  for (uint64_t seed = 1; seed <= 50; ++seed) {
    SeededRandom random(seed);
    sim::Disk disk;
    disk.SetContent("/a/old", "data");
    disk.SetContent("/a/new.tmp", "data");
    ASSERT_TRUE(disk.Rename("/a/new.tmp", "/a/new").ok() && disk.Remove("/a/old").ok());
    ASSERT_TRUE(disk.MakeUnsyncedDir("/a/b").ok() && disk.Open("/a/b/c", OpenMode::kCreate).ok() &&
                disk.SyncDir("/a/b").ok());
    for (const auto survival : {sim::Survival::kUnsynced, sim::Survival::kReordered}) {
      ASSERT_TRUE(disk.Exists("/a/new") && disk.Exists("/a/b/c"));
      disk.PowerOff();
      disk.PowerOn(survival, random);
    }
    lost_both_copies += !disk.Exists("/a/old") && !disk.Exists("/a/new") ? 1 : 0;
    lost_directory += disk.Exists("/a/b/c") ? 0 : 1;
  }
  EXPECT_GT(lost_both_copies, 0);
  EXPECT_GT(lost_directory, 0);
}

TEST(RocksStatusTest, TheCauseSurvivesRocksDbAndIgnoresPaths) {
  const std::string path = "/a: Too many open files/b: Input/output error/store/CURRENT";
  for (const int error : {EIO, EMFILE, ENFILE, ENOSPC, EACCES, ENOENT}) {
    const rocksdb::Status failed = ToIoStatus(ErrnoStatus("open " + path, error));
    EXPECT_EQ(CauseOf(ConvertWrite(failed, path)), CauseOfErrno(error));
    // RocksDB reports a table file whose size it cannot read in this way.
    const auto wrapped = rocksdb::Status::Corruption(failed.ToString() + "\n");
    EXPECT_EQ(CauseOf(Convert(wrapped, path)), CauseOfErrno(error));
  }
  EXPECT_EQ(CauseOf(Convert(rocksdb::Status::Corruption("bad block", path), path)), Cause::kNone);
}

}  // namespace
}  // namespace mainstay::backend
