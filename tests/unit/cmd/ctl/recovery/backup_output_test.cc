// Tests the verdict of `mainstayctl backup status`.
#include "cmd/ctl/recovery/backup_output.h"

#include "gmock/gmock.h"
#include "gtest/gtest.h"

namespace mainstay::cli {
namespace {

// Provides the responses of a healthy cluster, in which m2 holds the backup lease.
class BackupVerdictTest : public ::testing::Test {
 protected:
  static constexpr int64_t kMinuteMs = 60'000, kNowMs = 1000 * kMinuteMs;

  BackupVerdictTest() {
    for (const int id : {1, 2}) {
      MemberBackups& member = *cluster_.add_members();
      member.set_name("m" + std::to_string(id));
      member.set_id(static_cast<uint64_t>(id));
      member.set_target("s3://bucket");
      member.set_time_ms(kNowMs);
      member.set_interval_ms(60 * kMinuteMs);
      member.set_log_interval_ms(5000);
      member.set_archives_wal(true);
      member.set_lease_holder_id(2);
    }
    member(2).set_holds_lease(true);
    member(2).set_archived_ms(kNowMs);
    listing_.set_time_ms(kNowMs);
    listing_.add_histories()->set_current(true);
    listing_.mutable_histories(0)->add_backups()->set_time_ms(kNowMs);
  }
  MemberBackups& member(int id) { return *cluster_.mutable_members(id - 1); }
  BackupInfo& newest() { return *listing_.mutable_histories(0)->mutable_backups(0); }
  BackupStatusReport Judge() const { return JudgeBackups(cluster_, listing_); }

  BackupResponse cluster_;
  BackupListing listing_;
};

TEST_F(BackupVerdictTest, AnOverdueBackupAndALaggingArchiveAreProblems) {
  newest().set_time_ms(kNowMs - 150 * kMinuteMs);
  member(2).set_archived_ms(kNowMs - 70'000);
  EXPECT_EQ(Judge().verdict(), "ok");
  newest().set_time_ms(kNowMs - 151 * kMinuteMs);
  member(2).set_archived_ms(kNowMs - 71'000);
  EXPECT_THAT(
      Judge().problems(),
      ::testing::ElementsAre("the archived WAL was last complete 71s ago",
                             "the newest backup was made 2h ago, but one is due every 60m"));
}

TEST_F(BackupVerdictTest, AFormerHolderThatCannotReachTheTargetIsOnlyAWarning) {
  member(1).set_holds_lease(true);
  member(1).add_errors()->set_step("log");
  EXPECT_EQ(Judge().verdict(), "warning");
  EXPECT_EQ(Judge().lease_holder(), "m2");
}

TEST_F(BackupVerdictTest, AHolderThatRunsAnOlderVersionIsNamed) {
  cluster_.mutable_members()->RemoveLast();
  MissingMember& missing = *cluster_.add_missing();
  missing.set_name("m2");
  missing.set_reason("runs etcd or an older Mainstay");
  EXPECT_THAT(
      Judge().problems(),
      ::testing::Contains("m2 may hold the backup lease, and runs etcd or an older Mainstay"));
}

}  // namespace
}  // namespace mainstay::cli
