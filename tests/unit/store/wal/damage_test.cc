// Tests recovery from damage that leaves every checksum valid, such as files from another copy of
// the WAL, and from disk errors during recovery.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <tuple>

#include "store/wal/wal.h"
#include "tests/support/disk_fault.h"
#include "tests/support/wal_records.h"
#include "tests/unit/store/wal/sample_wal.h"

namespace mainstay::wal {
namespace {

using ::testing::AllOf;
using ::testing::HasSubstr;

TEST(WalDamageTest, AMeaninglessRecordIsReportedWithItsPlaceAndEarlierEntriesAreSalvaged) {
  const std::tuple<int64_t, std::string, const char*> cases[] = {
      {kMetadata, "\xff", "the metadata does not decode"},
      {kMetadata, EncodeMetadata({MemberId(7), ClusterId(2)}), "that of another member"},
      {kEntry, "\xff", "an entry does not decode"},
      {kState, "\xff", "a hard state does not decode"},
      {kSnapshot, "\xff", "a snapshot record does not decode"},
      {kCrc, "x", "crc mismatch"},
      {9, "x", "unknown type 9"}};
  for (const auto& [type, data, cause] : cases) {
    SampleWal log(3);
    testing::AppendWalRecord(log.disk, log.Path(0), type, data);
    EXPECT_THAT(log.RecoveryError(), AllOf(HasSubstr("DATA_LOSS"), HasSubstr(cause),
                                           HasSubstr(log.Path(0) + " at offset 3")));
    EXPECT_EQ(Salvage(log.disk, "/m/wal", Index(0), log.options).value().entries.size(), 3u);
  }
}

TEST(WalDamageTest, ASegmentFromACopyWithOtherEntriesIsRejected) {
  SampleWal one_segment(3), two_segments(6);
  one_segment.CopySegmentFrom(SampleWal(3, 'b'), 0);
  EXPECT_THAT(one_segment.RecoveryError(), HasSubstr("not those that were synced"));
  two_segments.CopySegmentFrom(SampleWal(6, 'b'), 1);
  EXPECT_THAT(two_segments.RecoveryError(),
              HasSubstr("does not continue from the end of " + two_segments.Path(0)));
}

TEST(WalDamageTest, AnotherMembersWalIsNeitherRecoveredNorShrunkNorOverwritten) {
  SampleWal log(3);
  log.CopySegmentFrom(SampleWal(3, 'a', 1, /*member=*/7), 0);
  const auto before = testing::ContentsBelow(log.disk, "/m");
  EXPECT_THAT(log.RecoveryError(), AllOf(HasSubstr("FAILED_PRECONDITION"), HasSubstr("member 7"),
                                         HasSubstr("check --wal-dir")));
  EXPECT_TRUE(absl::IsFailedPrecondition(Shrink(log.disk, "/m/wal", Index(3), log.options)));
  EXPECT_THAT(Writer::Create(log.disk, "/m/wal", {}, log.options).status().ToString(),
              HasSubstr("holds a log already"));
  EXPECT_TRUE(testing::ContentsBelow(log.disk, "/m") == before);
}

TEST(WalDamageTest, ADamagedSyncMarkIsReplacedButAnUnreadableOneStopsRecovery) {
  SampleWal log(3);
  const std::string mark = std::string("/m") + kSyncedMarkFile;
  const std::string intact = log.disk.Content(mark);
  log.disk.FailReadsWhile([&](const std::string& path) { return path == mark; });
  EXPECT_THAT(log.RecoveryError(), HasSubstr(mark));
  log.disk.FailReadsWhile(nullptr);
  log.disk.FlipBit(mark, 40, 7);
  EXPECT_EQ(log.Reopen().value().entries.size(), 3u);
  EXPECT_EQ(log.disk.Content(mark), intact);
}

TEST(WalDamageTest, SalvageReportsDamageThatNoIntactRecordFollows) {
  SampleWal log(3);
  log.disk.FlipBit(log.Path(0), 3000, 0);
  const Salvaged salvaged = Salvage(log.disk, "/m/wal", Index(3), log.options).value();
  EXPECT_THAT(Message(salvaged.damage), HasSubstr("crc mismatch"));
  EXPECT_EQ(salvaged.before.index, Index(2));
  EXPECT_TRUE(salvaged.entries.empty());
}

TEST(WalDamageTest, ReadReturnsNoEntriesFromASegmentThatChangedUnderTheWriter) {
  SampleWal log(3);
  const auto read = [&] { return log.writer->Read(Index(1), Index(4), 1 << 20).status(); };
  log.CopySegmentFrom(SampleWal(2), 0);
  EXPECT_THAT(read().ToString(), HasSubstr(log.Path(0) + " ends at offset"));
  log.CopySegmentFrom(SampleWal(3, 'a', /*first=*/5), 0);
  EXPECT_THAT(read().ToString(), HasSubstr("found index 5 but expected 1"));
}

TEST(WalDamageTest, ADiskErrorWhileShrinkingOrCuttingATornTailLosesNothing) {
  testing::ForEachDiskFault([](testing::DiskFault& fault) {
    SampleWal log(14);
    std::string newest = log.disk.Content(log.Path(3));
    log.disk.SetContent(log.Path(3), newest.replace(3584, 4, "torn"));
    const Status status = fault.During(log.disk, [&]() -> Status {
      MS_RETURN_IF_ERROR(Shrink(log.disk, "/m/wal", Index(9), log.options));
      return log.Reopen(9).status();
    });
    testing::LoseUnsyncedData(log.disk);
    const StatusOr<Recovered> again = log.Reopen(9);
    ASSERT_EQ(again.status(), Status()) << "after " << status;
    EXPECT_EQ(again->entries.size(), 5u);
  });
}

TEST(WalDamageTest, AReaderThatDoesNotAskForErrorsGetsTheMarkThatIsStillReadable) {
  SampleWal log(6);
  log.disk.FailReadsWhile([](const std::string& path) { return path.ends_with(kSyncedMarkFile); });
  EXPECT_EQ(ReadSyncMark(log.disk, "/m").value().sequence, 1u);
}

TEST(WalDamageTest, SalvageSkipsAndReportsDamageInAppliedEntries) {
  SampleWal log(14);
  log.disk.FlipBit(log.Path(2), 500, 0);  // This is entry 9.
  const Salvaged salvaged = Salvage(log.disk, "/m/wal", Index(10), log.options).value();
  EXPECT_THAT(Message(salvaged.damage), AllOf(HasSubstr(log.Path(2)), HasSubstr("crc mismatch")));
  EXPECT_EQ(salvaged.entries.size(), 4u);
}

// Only a snapshot from the leader replaces the log. It begins a segment that is named after it.
TEST(WalSnapshotRecordTest, OfTheOwnStoreKeepsTheLaterEntriesEvenAtTheHeadOfASegment) {
  SampleWal log(4);
  ASSERT_EQ(log.writer->segment_count(), 2u);
  ASSERT_EQ(log.writer->SaveSnapshot({{}, Index(2), Term(1)}), Status());
  ASSERT_EQ(log.writer->Sync(), Status());
  EXPECT_EQ(log.Reopen(2).value().entries.size(), 2u);
}

TEST(WalSnapshotRecordTest, KeepsItsTermAndItsConfiguration) {
  const raft::SnapshotMeta meta{{.voters = {MemberId(1)}}, Index(7), Term(3)};
  const raft::SnapshotMeta read = DecodeSnapshotRecord(EncodeSnapshot(meta)).value();
  EXPECT_EQ(read.id(), meta.id());
  EXPECT_EQ(read.conf_state, meta.conf_state);
}

TEST(WalSegmentNameTest, OtherFilesAreNotTakenForSegments) {
  const std::string name = SegmentName(10, Index(20));
  EXPECT_EQ(ParseSegmentName(name).value().first, Index(20));
  EXPECT_FALSE(ParseSegmentName(name + ".wal"));
  for (const size_t at : {0u, 16u, 17u, 34u}) {
    EXPECT_FALSE(ParseSegmentName(std::string(name).replace(at, 1, "x"))) << at;
  }
}

// No checksum covers the tags, and zeros in the payload could make the damage look like a torn write.
TEST(WalDamageTest, ARecordWithADamagedTagIsCorruptEvenIfItsPayloadHasZeros) {
  const std::string zeros(2000, '\0');
  std::string bytes;
  AppendFrame(&bytes, kEntry, Crc32c(zeros), zeros, true);
  bytes[10] = '\x20';  // This was the tag of the checksum.
  uint32_t crc = 0;
  FrameView frame;
  EXPECT_EQ(ReadFrame(bytes, 0, &crc, &frame), FrameResult::kBad);
}

}  // namespace
}  // namespace mainstay::wal
