// Tests version parsing, and that the cluster version is derived from the members' versions as in
// etcd.
#include "member/state/version.h"

#include <gtest/gtest.h>

namespace mainstay::member {
namespace {

using V = std::optional<Version>;
constexpr V kNone = std::nullopt;
V Minor(int minor) {
  return Version{3, minor};
}

TEST(VersionTest, ParsesServerVersions) {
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

TEST(VersionTest, ClusterVersionFollowsTheOldestMember) {
  struct Case {
    V current, lowest, downgrade, next;
  };
  // Each case lists the current cluster version, the lowest version of any member, the downgrade
  // target, and the expected new cluster version. An expected kNone means that nothing changes.
  const Case cases[] = {
      {kNone, Minor(7), kNone, Minor(7)},
      // A new cluster starts at version 3.0 if the version of some member is still unknown.
      {kNone, kNone, kNone, Minor(0)},
      {Minor(0), Minor(7), kNone, Minor(7)},
      {Minor(6), Minor(7), kNone, Minor(7)},
      {Minor(7), Minor(7), kNone, kNone},
      {Minor(7), kNone, kNone, kNone},
      // A member with an older version does not lower the cluster version. Only a downgrade does.
      {Minor(7), Minor(6), kNone, kNone},
      {Minor(7), Minor(7), Minor(6), Minor(6)},
      // During a downgrade to 3.6, the cluster stays at 3.6 even if all members run 3.7.
      {Minor(6), Minor(7), Minor(6), kNone},
      {Minor(7), Minor(7), Minor(5), kNone},
      {Minor(7), Version{4, 0}, kNone, kNone},
  };
  for (const Case& test_case : cases) {
    EXPECT_EQ(DecideClusterVersion(test_case.current, test_case.lowest, test_case.downgrade),
              test_case.next)
        << &test_case - cases;
  }
}

}  // namespace
}  // namespace mainstay::member
