// Tests that lists of URLs are trimmed, checked and sorted as in etcd.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "store/membership/member.h"

namespace mainstay::membership {
namespace {

TEST(ParseUrlsTest, TrimsAndSorts) {
  EXPECT_THAT(*ParseUrls({" http://b:1 ", "HTTPS://a:1"}),
              testing::ElementsAre("http://b:1", "https://a:1"));
  EXPECT_FALSE(ParseUrls({}).ok());
  EXPECT_FALSE(ParseUrls({"http://a:1", "nonsense"}).ok());
}

TEST(ParseInitialClusterTest, GroupsByName) {
  const auto parsed =
      ParseInitialCluster("b=http://10.0.0.2:2380,a=http://10.0.0.1:2380,,a=http://10.0.0.1:2381");
  ASSERT_TRUE(parsed.ok());
  EXPECT_THAT(
      *parsed,
      testing::ElementsAre(
          testing::Pair("a", testing::ElementsAre("http://10.0.0.1:2380", "http://10.0.0.1:2381")),
          testing::Pair("b", testing::ElementsAre("http://10.0.0.2:2380"))));
  EXPECT_TRUE(ParseInitialCluster("")->empty());
}

TEST(ParseInitialClusterTest, ErrorNamesTheInvalidUrl) {
  const auto parsed = ParseInitialCluster("a=http://10.0.0.1:2380,b=10.0.0.2");
  EXPECT_THAT(std::string(Message(parsed.status())), testing::HasSubstr("10.0.0.2"));
  EXPECT_FALSE(ParseInitialCluster("a").ok());
}

}  // namespace
}  // namespace mainstay::membership
