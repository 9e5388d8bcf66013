// Goal: the version of a cluster follows from those of its members as in etcd (operations 2.5):
// Method: tables.
#include "member/state/version.h"

#include <gtest/gtest.h>

namespace mainstay::server {
namespace {

using V = std::optional<Version>;
constexpr V kNone = std::nullopt;
V Minor(int minor) {
  return Version{3, minor};
}

TEST(VersionTest, ReadsWhatServersSay) {
  EXPECT_EQ(ParseServerVersion("3.7.1"), Minor(7));
  EXPECT_EQ(ParseServerVersion("3.8.0-alpha.0"), Minor(8));
  for (const char* bad : {"", "3", "3.7", "3.7.", "v3.7.1", "3.7.1.2", "3.-7.1", "not_decided"}) {
    EXPECT_EQ(ParseServerVersion(bad), kNone) << bad;
  }
}

TEST(VersionTest, DowngradeTargetIsAnySemanticVersion) {
  for (const char* good : {"3.6", "3.6.0", "3.6.14", "3.6.0-rc.1", "3.6.1-a-b+c.d", "3.6.0-"}) {
    EXPECT_EQ(ParseDowngradeTarget(good), Minor(6)) << good;
  }
  EXPECT_EQ(ParseDowngradeTarget("3.5.9"), Minor(5));
  for (const char* bad :
       {"", "3", "3.6.", "v3.6.0", "3.6-rc", "3.6.0.1", "3.6.0-a_b", "3.6.0-a."}) {
    EXPECT_EQ(ParseDowngradeTarget(bad), kNone) << bad;
  }
}

TEST(VersionTest, ClusterRunsWhatItsOldestMemberCan) {
  struct Row {
    V current, lowest, downgrade, next;
  };
  const Row rows[] = {
      {kNone, Minor(7), kNone, Minor(7)},
      {kNone, kNone, kNone, Minor(0)},  // somebody does not answer
      {Minor(0), Minor(7), kNone, Minor(7)},
      {Minor(6), Minor(7), kNone, Minor(7)},
      {Minor(7), Minor(7), kNone, kNone},
      {Minor(7), kNone, kNone, kNone},
      {Minor(7), Minor(6), kNone, kNone},  // never lower by itself
      {Minor(7), Minor(7), Minor(6), Minor(6)},
      {Minor(6), Minor(7), Minor(6), kNone},  // done; no way back up while the job runs
      {Minor(7), Minor(7), Minor(5), kNone},
      {Minor(7), Version{4, 0}, kNone, kNone},
  };
  for (const Row& row : rows) {
    EXPECT_EQ(DecideClusterVersion(row.current, row.lowest, row.downgrade), row.next)
        << &row - rows;
  }
}

}  // namespace
}  // namespace mainstay::server
