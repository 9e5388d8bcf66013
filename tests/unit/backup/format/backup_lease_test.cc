// Tests the choice of the member that writes backups.
#include "backup/format/backup_lease.h"

#include <chrono>

#include "gmock/gmock.h"
#include "gtest/gtest.h"

#include "tests/unit/backup/archive_fixture.h"

namespace mainstay::backup {
namespace {

using namespace std::chrono_literals;

TEST_F(BackupArchiveTest, TheLeaseGoesToTheLeaderRatherThanToAMemberThatWouldLeaveAGap) {
  BackupLease leader(archive_, env_, 4s), behind(archive_, env_, 4s);
  const auto round_behind = [&] {
    EXPECT_EQ(behind.Read(), Status());
    EXPECT_EQ(behind.Write({.member = MemberId(2), .offered = true, .gap = true},
                           [](const LogPoint&) { return true; }),
              Status());
    return behind.held();
  };
  round_behind();
  now_ += 1min;
  round_behind();
  EXPECT_TRUE(round_behind());
  Round(leader, 1, /*offered=*/true);
  for (int i = 0; i < 10; ++i) {
    EXPECT_TRUE(Round(leader, 1, /*offered=*/true));
    EXPECT_FALSE(round_behind());
  }
}

TEST_F(BackupArchiveTest, LeaseMovesOnlyWhenItIsOfferedOrExpires) {
  BackupLease a(archive_, env_, 4s), b(archive_, env_, 4s);
  // In the first round, member 1 only writes the lease file. It holds the backup lease once it has
  // read the file back in the second round.
  EXPECT_FALSE(Round(a, 1));
  for (int i = 0; i < 10; ++i) {
    EXPECT_TRUE(Round(a, 1));
    EXPECT_FALSE(Round(b, 2));
  }
  EXPECT_TRUE(Round(a, 1, /*offered=*/true));
  EXPECT_FALSE(Round(b, 2));
  EXPECT_FALSE(Round(a, 1));
  EXPECT_TRUE(Round(b, 2));
  EXPECT_FALSE(Round(a, 1));
  now_ += 14s;
  EXPECT_FALSE(Round(a, 1));
  EXPECT_TRUE(Round(a, 1));
  EXPECT_FALSE(Round(b, 2));
}

}  // namespace
}  // namespace mainstay::backup
