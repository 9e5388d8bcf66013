// Tests the patterns of prefix quotas and the search for large prefixes.
// tests/sim/overload_test.cc tests the rules that use them.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "kube/layout.h"
#include "member/space/prefix_usage.h"
#include "tests/unit/member/harness.h"

namespace mainstay::server {
namespace {

TEST(PrefixQuotaTest, WildcardMatchesExactlyOnePathComponent) {
  const PrefixQuota quota{"/registry/*/"};
  EXPECT_EQ(quota.Match("/registry/pods/default/a"), "/registry/pods/");
  EXPECT_EQ(quota.Match("/registry/health"), std::nullopt);
  EXPECT_EQ(quota.Match("/registry"), std::nullopt);
  EXPECT_EQ(quota.Match("/other/pods/a"), std::nullopt);
  EXPECT_EQ(PrefixQuota{"/*/x/*/"}.Match("/a/x/b/c"), "/a/x/b/");
  EXPECT_EQ(PrefixQuota{"job"}.Match("jobs"), "job");
}

TEST(PrefixQuotaTest, MalformedQuotasAreRejected) {
  for (const char* pattern : {"", "/a/*", "/a*/", "/*b/", "/**/", "\xff"}) {
    EXPECT_FALSE(CheckQuota({pattern, 1}).ok()) << pattern;
  }
  EXPECT_FALSE(CheckQuota({"/a/", 0, 0}).ok());
  EXPECT_FALSE(CheckQuota({"/a/", -1, 1}).ok());
  const std::string key = std::string(kQuotaKeyPrefix) + "*/";
  for (const char* value : {"", "[]", "{}", R"({"keys":"1"})"}) {
    EXPECT_FALSE(DecodeQuota(key, value).ok()) << value;
  }
  EXPECT_THAT(DecodeQuota(key, EncodeQuota({"", 5, 6, true})).value(),
              ::testing::FieldsAre("*/", 5, 6, true));
}

TEST(SubgroupTest, OnlyTheSchemaMakesAResourceAGroup) {
  EXPECT_EQ(SubgroupOf(KeySchema(), "", "/registry/pods/a/b").prefix, "/registry/");
  const kube::Layout tenant("/t/1");
  EXPECT_EQ(SubgroupOf(tenant, "", "/registry/pods/a/b").prefix, "/registry/");
  EXPECT_EQ(SubgroupOf(tenant, "", "/t/1/pods/a/b").prefix, "/t/1/pods/");
  EXPECT_TRUE(SubgroupOf(tenant, "", "/t/1/health").is_key);
}

class PrefixUsageTest : public MemberTest {
 protected:
  static std::vector<std::string> Names(const std::vector<PrefixUsage>& prefixes) {
    std::vector<std::string> names;
    for (const PrefixUsage& p : prefixes) {
      names.push_back(p.prefix);
    }
    return names;
  }
};

TEST_F(PrefixUsageTest, LargestPrefixesIncludeHistory) {
  Start();
  EXPECT_TRUE(LargestPrefixes(kube::Layout(), server_->View(), 3).empty());
  for (int i = 0; i < 5; ++i) {
    Put("/registry/pods/a", std::string(1000, 'x'));
  }
  Put("/registry/jobs/a", std::string(2000, 'x'));
  Put("plain", std::string(3000, 'x'));
  Put("/small/a", "");
  EXPECT_THAT(Names(LargestPrefixes(kube::Layout(), server_->View(), 3)),
              ::testing::ElementsAre("/registry/pods/", "plain", "/registry/jobs/"));
  EXPECT_EQ(PrintablePrefix("a\n\xff"), "a\\x0a\\xff");
}

TEST_F(PrefixUsageTest, QuotaListsItsFullestPrefixes) {
  Start();
  for (const char* key :
       {"/a", "/a/w/1", "/a/x/1", "/a/y/1", "/b/x", "/b/x/1", "/b/x/2", "/c/x/1", "/d/x/1"}) {
    Put(key, "");
  }
  Delete("/d/x/1");
  for (int i = 0; i < 25; ++i) {
    Put("n/" + std::to_string(i) + "/k", "");
  }
  const std::vector<QuotaUsage> usage =
      MeasureQuotas(server_->View(), {{"/*/x/", 0, 9}, {"/c/x/", 0, 9}, {"n/*/", 0, 9}});
  EXPECT_THAT(Names(usage[0].fullest), ::testing::ElementsAre("/b/x/", "/a/x/"));
  EXPECT_THAT(Names(usage[1].fullest), ::testing::ElementsAre("/c/x/"));
  EXPECT_EQ(usage[2].fullest.size(), 20U);
  EXPECT_EQ(usage[2].omitted, 5);
}

}  // namespace
}  // namespace mainstay::server
