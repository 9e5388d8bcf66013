// Tests what Recover(), Salvage() and Shrink() find in a WAL, what they report, and what they leave
// on the disk.
#include <gtest/gtest.h>

#include "raft/codec.h"
#include "tests/support/wal_records.h"
#include "tests/unit/store/wal/sample_wal.h"

namespace mainstay::wal {
namespace {
namespace recovering {

using ::testing::HasSubstr;
using Entries = std::vector<raft::Entry>;

const LogOptions kWithoutMarks{.segment_bytes = 8 << 10};
const std::string kLostSector(kSectorBytes, '\0');

raft::EntryId Id(uint64_t term, uint64_t index) {
  return {Term(term), Index(index)};
}
raft::SnapshotMeta SnapshotAt(uint64_t index, uint64_t voter = 1) {
  return {{.voters = {MemberId(voter)}}, Index(index), Term(1)};
}
raft::HardState CommittedTo(uint64_t index) {
  return {Term(1), MemberId(1), Index(index)};
}
Entries WithData(const Contents& contents) {
  Entries out;
  const auto collect = [&](raft::Entry entry) {
    out.push_back(std::move(entry));
    return Status();
  };
  EXPECT_EQ(contents.ForEachEntry(collect), Status());
  return out;
}

TEST(WalRecoveryTest, AMissingDirectoryHasNoSegments) {
  sim::Disk disk;
  EXPECT_TRUE(ListSegments(disk, "/wal").value().empty());
}

TEST(WalRecoveryTest, TheTermBeforeTheFirstEntryIsKnownOnlyFromASnapshotAtThatIndex) {
  EXPECT_EQ(SampleWal(2, 'a', /*first=*/5).Reopen().value().before, Id(0, 4));
  for (const uint64_t snapshot : {3u, 4u}) {
    SampleWal log(4);
    ASSERT_EQ(log.writer->Release(Index(5)), Status());
    EXPECT_EQ(log.Reopen(4).value().before, Id(0, 4));
    log.SaveSnapshot(SnapshotAt(snapshot));
    log.Save({SampleWal::EntryAt(5)});
    EXPECT_EQ(log.Reopen(4).value().before, Id(snapshot == 4 ? 1 : 0, 4));
  }
}

TEST(WalRecoveryTest, ASnapshotRecordDiscardsTheEntriesOnlyIfItIsBeyondThem) {
  for (const uint64_t snapshot : {5u, 6u, 7u}) {  // Entry 5 begins the segment.
    SampleWal log(6);
    log.SaveSnapshot(SnapshotAt(snapshot));
    const Recovered found = log.Reopen().value();
    EXPECT_EQ(found.entries.size(), snapshot == 7 ? 0u : 6u);
    EXPECT_EQ(found.before, snapshot == 7 ? Id(1, 7) : Id(0, 0));
  }
}

TEST(WalRecoveryTest, TheLatestRecordOfTheHighestSnapshotIsReturned) {
  SampleWal log(3);
  log.Save({}, CommittedTo(3));
  for (const raft::SnapshotMeta& meta : {SnapshotAt(3), SnapshotAt(3, 7), SnapshotAt(2)}) {
    log.SaveSnapshot(meta);
  }
  EXPECT_EQ(log.Reopen().value().snapshot, SnapshotAt(3, 7));
}

TEST(WalRecoveryTest, AnAppliedEntryReplacesTheLaterEntriesOfAnOldLeader) {
  SampleWal log(3);
  log.Save({{Term(2), Index(1)}});
  const Recovered found = log.Reopen(1).value();
  EXPECT_EQ(found.before, Id(2, 1));
  EXPECT_TRUE(found.entries.empty());
}

TEST(WalRecoveryTest, AboveTheLimitOnlyConfigurationChangesKeepTheirDataInMemory) {
  Entries entries = {SampleWal::EntryAt(1), SampleWal::EntryAt(2), SampleWal::EntryAt(3)};
  entries[1].type = raft::EntryType::kConfChange;
  SampleWal log(0);
  log.Save(entries);
  for (const size_t limit : {3000u, 2999u, 0u}) {
    SCOPED_TRACE(limit);
    log.options.loaded_bytes_max = limit;
    const Recovered found = log.Reopen().value();
    EXPECT_EQ(found.read == nullptr, limit == 3000);
    for (const raft::Entry& entry : found.entries) {
      EXPECT_EQ(entry.data.empty(), limit < 3000 && !entry.is_conf_change());
    }
    EXPECT_EQ(WithData(found), entries);
  }
}

TEST(WalRecoveryTest, AnEntryThatDoesNotDecompressMattersOnlyIfItsDataIsNeeded) {
  SampleWal log(0);
  const uint64_t type_of_entry = log.Mark().offset + 9;  // No checksum covers a record's type.
  log.Save({SampleWal::EntryAt(1)});
  log.Overwrite(0, type_of_entry, std::string(1, static_cast<char>(kCompressedEntry)));
  EXPECT_THAT(log.writer->Read(Index(1), Index(2), 1).status().ToString(),
              HasSubstr("DATA_LOSS: wal: " + log.Path(0) + ": entry 1 "));
  EXPECT_EQ(log.Reopen(1).status(), Status());
}

TEST(WalRecoveryTest, AGapBetweenIndexesIsCorruption) {
  const auto error_with = [](SampleWal& log, uint64_t index) {
    const Buffer record = raft::EncodeEntry(SampleWal::EntryAt(index));
    testing::AppendWalRecord(log.disk, log.Path(0), kEntry, record.view());
    return log.RecoveryError();
  };
  SampleWal skips(2), returns_to_zero(2), has_snapshot(0);
  has_snapshot.SaveSnapshot(SnapshotAt(9));
  EXPECT_THAT(error_with(skips, 4), HasSubstr("gap: index 4 follows 2"));
  EXPECT_THAT(error_with(returns_to_zero, 0), HasSubstr("gap: index 0 follows 2"));
  EXPECT_THAT(error_with(has_snapshot, 11), HasSubstr("gap: index 11 follows 9"));
}

TEST(WalRecoveryTest, AMissingSegmentIsNamedByItsNeighbors) {
  SampleWal log(9);
  ASSERT_EQ(log.disk.Remove(log.Path(1)), Status());
  EXPECT_THAT(log.RecoveryError(), HasSubstr("between " + SegmentName(0, Index(0)) + " and " +
                                             SegmentName(2, Index(9)) + " is missing"));
}

TEST(WalRecoveryTest, ASegmentWithoutItsHeadIsCorruptEvenWithoutMarks) {
  SampleWal emptied(9, kWithoutMarks), without_metadata(1, kWithoutMarks);
  emptied.disk.SetContent(emptied.Path(1), "");
  EXPECT_THAT(emptied.RecoveryError(), HasSubstr("the head of the segment is missing"));
  const std::string path = without_metadata.Path(0);
  without_metadata.disk.SetContent(path, without_metadata.disk.Content(path).substr(0, 16));
  EXPECT_THAT(without_metadata.RecoveryError(), HasSubstr("the head of the segment is missing"));
}

TEST(WalRecoveryTest, OnlyTheNewestSegmentMayHaveATornEnd) {
  SampleWal log(5);
  log.Overwrite(0, 7 * kSectorBytes, kLostSector);
  EXPECT_THAT(log.RecoveryError(), HasSubstr("records are missing, but later segments follow"));
}

TEST(WalRecoveryTest, TheWalMustAgreeWithEachPartOfTheMark) {
  const std::function<void(SyncMark&)> changes[] = {[](SyncMark& mark) { mark.offset -= 8; },
                                                    [](SyncMark& mark) { mark.last = Index(1); },
                                                    [](SyncMark& mark) { mark.term = Term(9); }};
  for (const auto& change : changes) {
    SampleWal log(2);
    SyncMark mark = log.Mark();
    change(mark);
    log.disk.SetContent(std::string("/m") + kSyncedMarkFile, EncodeSyncMark(mark));
    EXPECT_THAT(log.RecoveryError(), HasSubstr("not those that were synced"));
  }
}

TEST(WalRecoveryTest, TheLaterMarkWinsUnlessItHasTheWrongLength) {
  SampleWal log(4);
  EXPECT_EQ(log.Mark().sequence, 1u);
  const std::string newest = std::string("/m") + kNewestMarkFile;
  log.disk.SetContent(newest, log.disk.Content(newest) + "x");
  EXPECT_EQ(log.Mark().sequence, 0u);
}

TEST(WalRecoveryTest, WhatAKilledProcessLeftUnsyncedIsDurableOnceItIsRecovered) {
  using enum sim::DiskStep::Kind;
  for (const sim::DiskStep::Kind killed_before : {kSync, kSyncDir}) {
    SampleWal log(3);
    log.Append({SampleWal::EntryAt(4)});
    log.disk.PowerOffWhen([&](const sim::DiskStep& step) { return step.kind == killed_before; });
    ASSERT_FALSE(log.writer->Sync().ok());
    log.disk.PowerOffWhen(nullptr);
    SeededRandom unused(1);
    log.disk.PowerOn(sim::Survival::kUnsynced, unused);
    ASSERT_EQ(log.Reopen().value().entries.size(), 4u);
    testing::LoseUnsyncedData(log.disk);
    EXPECT_EQ(log.Reopen().value().entries.size(), 4u);
  }
}

TEST(WalRecoveryTest, ATornTailIsKeptInAFileOfItsOwn) {
  SampleWal log(1);
  const uint64_t end = log.Mark().offset;
  log.Overwrite(0, 3000, "torn");
  ASSERT_EQ(log.Reopen().status(), Status());
  EXPECT_TRUE(log.disk.Content(log.Path(0) + ".broken") == std::string(3000 - end, '\0') + "torn");
}

TEST(WalRecoveryTest, TheNewestSegmentIsEvictedFromThePageCache) {
  SampleWal log(5);
  std::vector<std::string> evicted;
  log.disk.on_evict = [&](const std::string& path) { evicted.push_back(path); };
  ASSERT_EQ(log.Reopen().status(), Status());
  EXPECT_EQ(evicted, std::vector{log.Path(1)});
}

TEST(WalRecoveryTest, ABadPageInTheCacheErasesNothingAndIsGoneAtTheSecondAttempt) {
  for (const auto& [offset, error] :
       {std::pair(512u, "records are missing"), std::pair(1536u, "two reads returned different")}) {
    SampleWal log(1);
    log.Append({SampleWal::EntryAt(2)});
    ASSERT_EQ(log.writer->Write(), Status());
    const std::string on_disk = log.disk.Content(log.Path(0));
    log.Overwrite(0, offset, kLostSector);
    log.disk.on_evict = [&](const std::string&) { log.Overwrite(0, 0, on_disk); };
    EXPECT_THAT(log.Reopen().status().ToString(), HasSubstr(error));
    EXPECT_EQ(log.Reopen().value().entries.size(), 2u);
  }
}

TEST(WalShrinkTest, FreesSpaceAtOnceAndForGoodUntilRecoveryPreallocatesAgain) {
  SampleWal log(5);
  const std::unique_ptr<File> oldest = log.disk.Open(log.Path(0), OpenMode::kRead).value();
  ASSERT_EQ(Shrink(log.disk, "/m/wal", Index(5), log.options), Status());
  EXPECT_EQ(oldest->Size().value(), 0u);
  testing::LoseUnsyncedData(log.disk);
  EXPECT_EQ(log.SegmentCount(), 1u);
  ASSERT_EQ(log.Reopen(5).status(), Status());
  EXPECT_EQ(log.disk.Content(log.Path(0)).size(), log.options.segment_bytes);
}

TEST(WalSalvageTest, EndsAtTheFirstCorruptEntryThatTheStoreLacks) {
  SampleWal log(3);
  log.Overwrite(0, 1500, "x");
  const Salvaged salvaged = log.SalvageAfter(1);
  EXPECT_EQ(salvaged.before, Id(1, 1));
  EXPECT_TRUE(salvaged.entries.empty());
}

TEST(WalSalvageTest, TakesNothingFromBehindATornWrite) {
  SampleWal log(4, kWithoutMarks);
  log.Overwrite(0, 1536, kLostSector);
  const Salvaged salvaged = log.SalvageAfter(3);
  EXPECT_EQ(salvaged.damage, Status());
  EXPECT_TRUE(salvaged.entries.empty());
}

TEST(WalSalvageTest, ReportsTheFirstDamageAndNoLossOfEntriesThatTheStoreHas) {
  SampleWal log(3);
  log.Overwrite(0, 500, "x");
  const std::string first(Message(log.SalvageAfter(3).damage));
  EXPECT_TRUE(first.ends_with("crc mismatch")) << first;
  log.Overwrite(0, 2500, "x");
  EXPECT_EQ(Message(log.SalvageAfter(3).damage), first);
}

TEST(WalSalvageTest, ResumesOnlyAtARecordWhoseChecksumProvesIt) {
  std::string bare_frames;
  AppendFrame(&bare_frames, kCrc, 0, {}, false);
  AppendFrame(&bare_frames, kCrc, 0, {}, false);
  bare_frames.resize(kSectorBytes);
  for (const auto& [offset, sector] : {std::pair(1536u, kLostSector), {1024u, bare_frames}}) {
    SampleWal log(4, kWithoutMarks);
    log.Overwrite(0, 500, "x");
    log.Overwrite(0, offset, sector);
    EXPECT_EQ(log.SalvageAfter(3).entries, Entries{SampleWal::EntryAt(4)}) << offset;
  }
}

TEST(WalSalvageTest, AWalWithoutItsHeadIsDamagedAndNotForeign) {
  SampleWal log(2);
  log.Overwrite(0, 0, std::string(32, 'x'));
  EXPECT_EQ(log.SalvageAfter(1).entries, Entries{SampleWal::EntryAt(2)});
}

TEST(WalSalvageTest, EntriesLeftOnTheDiskAreReadFromBehindTheDamage) {
  SampleWal log(1);
  const uint64_t hard_state = log.Mark().offset;
  log.Save({}, CommittedTo(1));
  log.Save({SampleWal::EntryAt(2), SampleWal::EntryAt(3)});
  log.options.loaded_bytes_max = 0;
  log.Overwrite(0, hard_state + 20, "x");
  EXPECT_EQ(WithData(log.SalvageAfter(2)), Entries{SampleWal::EntryAt(3)});
}

TEST(WalSalvageTest, ClaimsNoTermForASkippedEntryAtTheEndOfASegment) {
  SampleWal log(3);
  log.Save({SampleWal::EntryAt(4)}, CommittedTo(4));
  log.Overwrite(0, 3500, "x");
  EXPECT_EQ(log.SalvageAfter(4).before, Id(1, 3));
}

}  // namespace recovering
}  // namespace
}  // namespace mainstay::wal
