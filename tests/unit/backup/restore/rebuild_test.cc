// Tests which backup a restore begins with, and when it warns or refuses.
#include "backup/restore/rebuild.h"

#include <chrono>
#include <string>

#include "gmock/gmock.h"
#include "gtest/gtest.h"

#include "backup/restore/replay.h"
#include "member/request/entry_codec.h"
#include "store/backend/backend.h"
#include "tests/unit/backup/archive_fixture.h"

namespace mainstay::backup {
namespace {

using namespace std::chrono_literals;
using ::testing::HasSubstr;

TEST(BackupReplayTest, AnUnknownRequestIsNotSkipped) {
  const auto replay = Replay::Open(SystemEnvironment(), backend::NewMemoryBackend()).value();
  const raft::Entry unknown{Term(1), Index(1), raft::EntryType::kNormal,
                            member::EncodeEntry({.id = 1}, /*kind=*/1999, "")};
  EXPECT_THAT(replay->Apply(unknown).ToString(), HasSubstr("needs a newer version"));
}

TEST_F(BackupArchiveTest, RestoreSkipsABackupWithoutASnapshotOnlyIfNothingIsLost) {
  const auto restore = [this](const Moment& moment, const char* file) {
    return Rebuild(SystemEnvironment(), archive_, moment, dir_ + file);
  };
  const Label complete = AddBackup(1, 1h), incomplete = AddBackup(1, 2h);
  ASSERT_EQ(target_->Remove(archive_.SnapshotName(incomplete)), Status());
  const StatusOr<Rebuilt> rebuilt = restore({}, "/a");
  ASSERT_EQ(rebuilt.status(), Status());
  EXPECT_EQ(rebuilt->base.label, complete);
  EXPECT_TRUE(absl::IsDataLoss(restore({.backup = incomplete}, "/b").status()));
  // No archived WAL leads from the complete backup to this one.
  ASSERT_EQ(target_->Remove(archive_.SnapshotName(AddBackup({1, 2, 3h, 2}))), Status());
  EXPECT_THAT(Message(restore({}, "/c").status()), HasSubstr("does not reach the backup"));
}

TEST_F(BackupArchiveTest, RestoreDoesNotUseOrDeleteAnExistingPath) {
  AddBackup(1, 1h);
  ASSERT_EQ(PosixFileSystem().MakeDirs(dir_ + "/a.store"), Status());
  for (const char* path : {"/a", "/key"}) {
    EXPECT_TRUE(
        absl::IsAlreadyExists(Rebuild(SystemEnvironment(), archive_, {}, dir_ + path).status()));
  }
}

TEST_F(BackupArchiveTest, ALineageWithoutAnIdDoesNotEndAtItsLastBackup) {
  const Label first = AddBackup(1, 1h);
  ASSERT_EQ(archive_.WriteSegment(
                {.label = {1, 2, 2h, 101, 2}, .before = {1}, .entries = {{Term(1), Index(2)}}}),
            Status());
  AddBackup({2, 5, 3h, 1});
  EXPECT_THAT(
      Message(Rebuild(SystemEnvironment(), archive_, {}, dir_ + "/a").status()),
      HasSubstr("reached revision 101; add --at latest for the later lineage, or --backup " +
                first.Text()));
  EXPECT_THAT(
      Rebuild(SystemEnvironment(), archive_, {.confirmed = true}, dir_ + "/b")->doubts.at(0).text,
      HasSubstr("lease"));
}

TEST_F(BackupArchiveTest, ANewTimelineOfAnIdleClusterIsNeitherARestoreNorAGap) {
  const Label first = AddBackup({1, 7, 1h, 1}), second = AddBackup({2, 7, 2h, 1});
  const StatusOr<Rebuilt> newest = Rebuild(env_, archive_, {}, dir_ + "/a");
  ASSERT_EQ(newest.status(), Status());
  EXPECT_EQ(newest->base.label, second);
  EXPECT_EQ(Rebuild(env_, archive_, {.backup = first}, dir_ + "/b").status(), Status());
}

TEST_F(BackupArchiveTest, RestoreWarnsIfTheLeaseOrLaterSegmentsShowNewerWrites) {
  AddBackup(1, now_ = 1h);
  int files = 0;
  const auto doubt = [&](uint64_t index, int64_t revision, std::chrono::milliseconds log_every) {
    BackupLease backup_lease(archive_, env_, 1s);
    EXPECT_EQ(backup_lease.Read(), Status());
    EXPECT_EQ(backup_lease.Write({.point = {index}, .revision = revision, .log_every = log_every},
                                 [](const LogPoint&) { return true; }),
              Status());
    const Rebuilt rebuilt =
        Rebuild(env_, archive_, {}, dir_ + "/" + std::to_string(++files)).value();
    return rebuilt.doubts.empty() ? "" : rebuilt.doubts.front().text;
  };
  EXPECT_THAT(doubt(3, 2, 5s), HasSubstr("2 Raft entries"));
  EXPECT_THAT(doubt(3, 2, 0s), HasSubstr("archives no WAL"));
  EXPECT_EQ(doubt(1, 1, 5s), "");
  ASSERT_EQ(archive_.WriteSegment(
                {.label = {2, 9, 2h, 5, 9}, .before = {8}, .entries = {{Term(1), Index(9)}}}),
            Status());
  EXPECT_THAT(doubt(1, 1, 5s), HasSubstr("later WAL segments"));
}

TEST_F(BackupArchiveTest, TheIdleTimeBeforeAClusterStoppedCanBeRestored) {
  AddReplayableBackup();
  BackupLease backup_lease(archive_, env_, 1s);
  ASSERT_EQ(backup_lease.Read(), Status());
  ASSERT_EQ(backup_lease.Write({.point = {1}, .as_of = 3h, .timeline = 1, .saved = 1},
                               [](const LogPoint&) { return true; }),
            Status());
  // The members stop one by one, so a new leader appends an empty entry.
  ASSERT_EQ(archive_.WriteSegment(
                {.label = {1, 2, 3h + 1s, 1, 2}, .before = {1}, .entries = {{Term(2), Index(2)}}}),
            Status());
  EXPECT_EQ(Rebuild(SystemEnvironment(), archive_, {.time = 3h}, dir_ + "/a").status(), Status());
  EXPECT_THAT(
      Message(Rebuild(SystemEnvironment(), archive_, {.time = 3h + 1s}, dir_ + "/b").status()),
      HasSubstr("ends too early"));
}

TEST_F(BackupArchiveTest, RestoreRejectsATimeThatIsAmbiguousAfterAClockJump) {
  int attempts = 0;
  const auto error = [&](WallTime time, std::optional<Label> backup = std::nullopt) {
    Moment moment{.time = time};
    moment.backup = backup;
    const std::string path = dir_ + "/" + std::to_string(++attempts);
    return std::string(Message(Rebuild(SystemEnvironment(), archive_, moment, path).status()));
  };
  const auto add_segment = [this](uint64_t index, WallTime time) {
    return archive_.WriteSegment({.label = {1, index, time, 1, index},
                                  .before = {index - 1},
                                  .entries = {{Term(1), Index(index)}}});
  };
  const Label first = AddBackup(1, 5h);
  ASSERT_EQ(add_segment(2, 1h), Status());
  EXPECT_THAT(error(6h, first), HasSubstr("a clock went back after revision 1"));
  AddBackup(2, 2h);
  EXPECT_THAT(error(3h), HasSubstr("a clock went back, so"));
  EXPECT_THAT(error(6h), HasSubstr("a clock went back, so")) << "backup 2 may be later than that";
  AddBackup(3, 7h);
  EXPECT_EQ(error(7h), "") << "the clock is right again";
  ASSERT_EQ(add_segment(4, 9h), Status());
  AddBackup(5, 8h);
  EXPECT_THAT(error(8h), HasSubstr("a clock went back, so")) << "only a segment shows the jump";
}

TEST_F(BackupArchiveTest, ADateInTheFutureCostsOnlyTheTimesUpToTheNextBackup) {
  now_ = 4h;
  AddBackup(1, 1h);
  ASSERT_EQ(archive_.WriteSegment(
                {.label = {1, 2, 9000h, 1, 2}, .before = {1}, .entries = {{Term(1), Index(2)}}}),
            Status());
  EXPECT_THAT(Message(Rebuild(env_, archive_, {.time = 2h}, dir_ + "/a").status()),
              HasSubstr("has not come yet"));
  AddBackup(3, 3h);
  EXPECT_THAT(Message(Rebuild(env_, archive_, {.time = 2h}, dir_ + "/b").status()),
              HasSubstr("a clock went back"));
  EXPECT_EQ(Rebuild(env_, archive_, {.time = 3h}, dir_ + "/c").status(), Status());
}

TEST_F(BackupArchiveTest, RestoreRejectsATimeLongBeforeAnUntimedRequestWasArchived) {
  AddBackup(1, 1h);
  const raft::Entry request{.term = Term(1), .index = Index(2), .data = Buffer::Static("x")};
  ASSERT_EQ(archive_.WriteSegment({.label = {1, 2, 3h, 2, 2}, .before = {1}, .entries = {request}}),
            Status());
  EXPECT_EQ(Rebuild(SystemEnvironment(), archive_, {.time = 1h + 5s}, dir_ + "/a").status(),
            Status());
  EXPECT_TRUE(absl::IsFailedPrecondition(
      Rebuild(SystemEnvironment(), archive_, {.time = 2h}, dir_ + "/b").status()));
}

TEST_F(BackupArchiveTest, RestoreRejectsEveryTimeAtWhichAShadowWasBehind) {
  Manifest manifest = archive_.ReadManifest(AddBackup(1, 1h)).value();
  manifest.lineage = LineageRecord{.shadow = true};
  ASSERT_EQ(archive_.WriteManifest(manifest), Status());
  const raft::Entry late{.term = Term(1), .index = Index(2), .data = Buffer::Static("x")};
  ASSERT_EQ(archive_.WriteSegment({.label = {1, 2, 1h + 30s, 2, 2},
                                   .before = {1},
                                   .not_before = 1h + 5s,
                                   .entries = {late}}),
            Status());
  EXPECT_EQ(Rebuild(SystemEnvironment(), archive_, {.time = 1h + 5s}, dir_ + "/a").status(),
            Status());
  EXPECT_TRUE(absl::IsFailedPrecondition(
      Rebuild(SystemEnvironment(), archive_, {.time = 1h + 6s}, dir_ + "/b").status()));
}

}  // namespace
}  // namespace mainstay::backup
