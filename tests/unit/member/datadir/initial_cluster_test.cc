// Tests that inconsistent values of --initial-cluster and --initial-advertise-peer-urls are
// rejected with the same error texts as in etcd 3.7.1. DNS is faked.
#include "member/datadir/initial_cluster.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "store/membership/member.h"
#include "tests/support/fake_names.h"

namespace mainstay::member {
namespace {

class InitialClusterTest : public ::testing::Test {
 protected:
  std::string CheckError(std::vector<std::string> advertised, const std::string& cluster) {
    const auto parsed = membership::ParseInitialCluster(cluster);
    EXPECT_TRUE(parsed.ok()) << parsed.status();
    return std::string(Message(CheckNewCluster("a", std::move(advertised), *parsed, names_)));
  }
  testing::FakeNames names_;
};

TEST_F(InitialClusterTest, MatchingUrlsPassWithoutALookup) {
  EXPECT_EQ(CheckError({"http://b.example:1", "http://a.example:1"},
                       "a=http://a.example:1,b=http://c.example:1,a=http://b.example:1"),
            "");
  EXPECT_EQ(names_.lookups, 0);
}

TEST_F(InitialClusterTest, NameAndAddressAreTheSameUrl) {
  names_.hosts = {{"node.example:2380", "10.0.0.1:2380"}};
  EXPECT_EQ(CheckError({"http://node.example:2380"}, "a=http://10.0.0.1:2380"), "");
}

TEST_F(InitialClusterTest, MismatchesGetEtcdsErrorTexts) {
  EXPECT_EQ(CheckError({"http://127.0.0.1:21380"}, "b=http://127.0.0.1:21380"),
            "couldn't find local name \"a\" in the initial cluster configuration");
  EXPECT_EQ(CheckError({"http://127.0.0.1:21380"}, "a=http://127.0.0.1:21381"),
            "--initial-cluster has a=http://127.0.0.1:21381 but missing from "
            "--initial-advertise-peer-urls=http://127.0.0.1:21380 (resolved urls: "
            "\"http://127.0.0.1:21380\" != \"http://127.0.0.1:21381\")");
  EXPECT_EQ(
      CheckError({"http://127.0.0.1:21380"}, "a=http://127.0.0.1:21380,a=http://127.0.0.1:21381"),
      "--initial-cluster has a=http://127.0.0.1:21381 but missing from "
      "--initial-advertise-peer-urls=http://127.0.0.1:21380 (len([\"http://127.0.0.1:21380\"]) "
      "!= len([\"http://127.0.0.1:21380\" \"http://127.0.0.1:21381\"]))");
  EXPECT_EQ(
      CheckError({"http://127.0.0.1:21380", "http://127.0.0.1:21381"}, "a=http://127.0.0.1:21380"),
      "--initial-advertise-peer-urls has http://127.0.0.1:21381 but missing from "
      "--initial-cluster=a=http://127.0.0.1:21380,a=http://127.0.0.1:21381");
  EXPECT_EQ(
      CheckError({"http://127.0.0.1:21380"}, "a=http://127.0.0.1:21380,b=http://127.0.0.1:21380"),
      "initial cluster a=http://127.0.0.1:21380,b=http://127.0.0.1:21380 has duplicate url");
}

TEST_F(InitialClusterTest, AFailedLookupIsNamedAndLocalhostIsNotLookedUp) {
  EXPECT_THAT(CheckError({"http://typo.example:2380"}, "a=http://10.0.0.1:2380"),
              ::testing::HasSubstr("failed to resolve \"http://typo.example:2380\" (lookup "
                                   "typo.example: no such host)"));
  names_.lookups = 0;
  EXPECT_NE(CheckError({"http://localhost:1"}, "a=http://localhost:2"), "");
  EXPECT_EQ(names_.lookups, 0);
}

TEST_F(InitialClusterTest, JoiningMemberOnlyNeedsItsNameInTheList) {
  const UrlsByName cluster = {{"a", {"http://10.0.0.1:1"}}, {"b", {"http://10.0.0.2:1"}}};
  EXPECT_TRUE(CheckJoinedCluster("a", cluster).ok());
  EXPECT_EQ(Message(CheckJoinedCluster("c", cluster)),
            "couldn't find local name \"c\" in the initial cluster configuration");
}

}  // namespace
}  // namespace mainstay::member
