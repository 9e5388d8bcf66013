// Tests the reports behind `mainstayctl du` and `mainstayctl top` with planted answers.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "api/admin/usage_report.h"
#include "tests/unit/member/harness.h"

namespace mainstay::api::admin {
namespace {

using ::testing::ElementsAre;

class UsageReportTest : public member::MemberTest {
 protected:
  void SetUp() override {
    member::MemberTest::SetUp();
    // Long ticks make an hour pass quickly.
    options_.heartbeat = std::chrono::seconds(1);
    options_.election_timeout = std::chrono::seconds(10);
    Start();
    StartSampling();
  }
  void StartSampling() {
    sampling_ = executor_.Start("usage", samples_.emplace(*server_, clock_));
    Run();
  }

  void PutSize(const std::string& key, size_t bytes) { Put(key, std::string(bytes, 'x')); }
  // Writes `count` keys of the form PREFIX<number>SUFFIX in one revision.
  void PutMany(const std::string& prefix, int count, const std::string& suffix) {
    etcdserverpb::TxnRequest txn;
    for (int i = 0; i < count; ++i) {
      txn.add_success()->mutable_request_put()->set_key(prefix + std::to_string(1000 + i) + suffix);
    }
    ASSERT_EQ(Do(member::RequestKind::kTxn, txn.SerializeAsString()).error, Error::kOk);
  }
  int64_t LiveBytes(std::string_view prefix) {
    return server_->View().UsageOfPrefix(prefix).live_bytes;
  }
  UsageResponse Du(size_t groups_max = kUsageGroupsExaminedMax) {
    return ReportUsage(du_, server_->View(), *samples_, clock_, groups_max);
  }
  HotKeysResponse Top(size_t writes_max = kHotKeysWritesExaminedMax) {
    return FindHotKeys(top_, server_->View(), *samples_, clock_, writes_max).value();
  }
  template <class Rows>
  static std::vector<std::string> NamesOf(const Rows& rows) {
    std::vector<std::string> names;
    for (const auto& row : rows) {
      names.push_back(row.name());
    }
    return names;
  }

  std::optional<UsageSamples> samples_;
  std::unique_ptr<TaskHandle> sampling_;
  UsageRequest du_;
  HotKeysRequest top_;
};

TEST_F(UsageReportTest, GroupsAreResourcesAndDirectoriesAndNeverOverlap) {
  PutSize("/registry/example.com/widgets/a/w", 8000);
  PutSize("/registry/pods/a/p", 3000);
  PutSize("/registry/pods/b/p", 4000);
  PutSize("/registry/services/specs/a/s", 6000);
  PutSize("/registry/health", 5000);
  PutSize("/app/x/1", 4000);
  PutSize("jobs/1", 1500);
  PutSize("jobs/1", 1500);
  PutSize("\xff\n", 2000);
  du_.set_depth(2);
  du_.set_largest_values(2);
  const UsageResponse all = Du();
  EXPECT_THAT(
      NamesOf(all.root().children()),
      ElementsAre("/registry/example.com/widgets/", "/registry/pods/", "/registry/services/specs/",
                  "/registry/health", "/app/", "jobs/", "\\xff\\x0a"));
  EXPECT_THAT(NamesOf(all.root().children(1).children()),
              ElementsAre("/registry/pods/b/", "/registry/pods/a/"));
  EXPECT_EQ(all.root().children(2).resource(), "services");
  EXPECT_FALSE(all.root().partial());
  EXPECT_THAT(NamesOf(all.largest_values()),
              ElementsAre("/registry/example.com/widgets/a/w", "/registry/services/specs/a/s"));

  // The only subgroup of this prefix does not count as a level.
  du_.set_prefix("/registry/po");
  du_.set_depth(1);
  const UsageResponse pods = Du();
  ASSERT_THAT(NamesOf(pods.root().children()), ElementsAre("/registry/pods/"));
  EXPECT_EQ(pods.root().children(0).children_size(), 2);
  EXPECT_THAT(NamesOf(pods.largest_values()),
              ElementsAre("/registry/pods/b/p", "/registry/pods/a/p"));
}

TEST_F(UsageReportTest, NamespacesSpanResources) {
  PutSize("/registry/pods/a/p", 3000);
  PutSize("/registry/pods/b/p", 4000);
  PutSize("/registry/example.com/widgets/a/w", 2000);
  PutSize("/registry/events/b/e", 500);
  PutSize("/registry/minions/n", 1000);
  PutSize("/app/a/1", 9000);
  Pass(kGroupSampleInterval + std::chrono::seconds(70));
  const int64_t event_bytes = LiveBytes("/registry/events/");
  Delete("/registry/events/b/e");
  Put("/app/next", "");
  Compact(Revision());
  du_.set_by_namespace(true);
  du_.set_depth(2);
  du_.set_growth_seconds(1);
  const UsageGroup root = Du().root();
  ASSERT_THAT(NamesOf(root.children()), ElementsAre("a", "b", "(cluster-scoped)"));
  EXPECT_THAT(NamesOf(root.children(0).children()),
              ElementsAre("/registry/pods/a/", "/registry/example.com/widgets/a/"));
  EXPECT_EQ(root.children(0).growth_bytes(), 0);
  EXPECT_EQ(root.children(1).growth_bytes(), -event_bytes);
  du_.set_prefix("/registry/pods/");
  EXPECT_THAT(NamesOf(Du().root().children()), ElementsAre("b", "a"));
}

TEST_F(UsageReportTest, APartialListHasEveryGroupAboveItsBound) {
  PutMany("d", 600, "/k");
  for (const char* key : {"d1100/large", "d1333/large", "d1599/large"}) {
    PutSize(key, 3000);
  }
  du_.set_limit(1000);
  EXPECT_EQ(Du().root().children_size(), 600);
  const UsageGroup root = Du(50).root();
  EXPECT_TRUE(root.partial());
  EXPECT_LE(root.children_size(), 50);
  EXPECT_LT(root.skipped_bytes_max(), 3000);
  EXPECT_GE(root.skipped_bytes_max(), LiveBytes("d1500/"));
  EXPECT_THAT(NamesOf(root.children()), ::testing::IsSupersetOf({"d1100/", "d1333/", "d1599/"}));
}

TEST_F(UsageReportTest, LongAndDeepKeysGiveASmallResponse) {
  const std::string stem(member::kGroupPrefixBytesMax, 'k');
  for (const std::string& key : {stem, stem + "/a", stem + "b", std::string(5000, '/')}) {
    Put(key, "");
  }
  Pass(kGroupSampleInterval);
  du_.set_depth(1000);
  du_.set_largest_values(10);
  const UsageResponse usage = Du();
  ASSERT_EQ(usage.root().children_size(), 2);
  EXPECT_EQ(usage.root().children(1).keys(), 3);
  EXPECT_LT(usage.ByteSizeLong(), 6000U);
  EXPECT_EQ(Top().total().writes(), 0);
}

TEST_F(UsageReportTest, GrowthCoversTheLastHourDespiteCompactions) {
  PutSize("/registry/secrets/a/old", 9000);
  PutSize("/registry/pods/a/1", 1000);
  PutSize("/registry/leases/a/1", 2000);
  EXPECT_EQ(Du().grew_most().name(), "/registry/secrets/");
  Pass(std::chrono::minutes(11));
  const int64_t before = LiveBytes("/registry/pods/");
  PutSize("/registry/pods/b/2", 3000);
  Delete("/registry/leases/a/1");
  Compact(Revision());
  Pass(std::chrono::minutes(56));

  du_.set_sort_by_growth(true);
  du_.set_samples(true);
  const UsageResponse usage = Du();
  EXPECT_NEAR(static_cast<double>(usage.growth_seconds()), 62 * 60, 10);
  ASSERT_THAT(NamesOf(usage.root().children()),
              ElementsAre("/registry/pods/", "/registry/secrets/", "/registry/leases/"));
  EXPECT_EQ(usage.grew_most().growth_bytes(), LiveBytes("/registry/pods/") - before);
  EXPECT_TRUE(usage.grew_most().growth_exact());
  EXPECT_EQ(usage.root().children(1).growth_bytes(), 0);
  EXPECT_LT(usage.root().children(2).growth_bytes(), -2000);
  ASSERT_NEAR(usage.samples_size(), 69, 1);
  EXPECT_EQ(usage.samples(0).live_bytes(), 0);
  EXPECT_EQ(usage.samples().rbegin()->live_bytes(), LiveBytes(""));
  EXPECT_EQ(usage.samples().rbegin()->time(), clock_.WallNow() / std::chrono::seconds(1));

  du_.set_prefix("/registry/p");
  EXPECT_EQ(Du().root().growth_bytes(), usage.grew_most().growth_bytes());
  du_.set_growth_seconds(600);
  EXPECT_FALSE(Du().has_grew_most());
}

TEST_F(UsageReportTest, ARestartIsNotGrowth) {
  PutSize("/a/1", 100'000);
  sampling_.reset();
  CrashAndRestart();
  StartSampling();
  Pass(std::chrono::seconds(30));
  EXPECT_EQ(Du().growth_seconds(), 30);
  EXPECT_EQ(Du().root().growth_bytes(), 0);
  EXPECT_TRUE(Du().root().growth_exact());
  EXPECT_EQ(Top().total().writes(), 0);
}

TEST_F(UsageReportTest, GrowthOfAGroupThatTheSampleLacksIsALowerBound) {
  PutMany("/d/", 100, "");
  Pass(kGroupSampleInterval + std::chrono::seconds(10));
  PutSize("/d/1099", 50'000);
  PutSize("/d/new/1", 1000);
  du_.set_growth_seconds(1);
  const UsageGroup directory = Du().root().children(0);
  EXPECT_FALSE(directory.children(0).growth_exact());
  EXPECT_THAT(directory.children(0).growth_bytes(),
              ::testing::AllOf(::testing::Gt(40'000), ::testing::Lt(50'000)));
  EXPECT_TRUE(directory.children(1).growth_exact());
  EXPECT_EQ(directory.children(1).growth_bytes(), LiveBytes("/d/new/"));
}

TEST_F(UsageReportTest, HotKeysCountTheWritesOfTheWindow) {
  for (int i = 0; i < 9; ++i) {
    Put("/cold", "");
  }
  Pass(std::chrono::seconds(70));
  for (const char* manager : {"first", "second", "last\\u001b"}) {
    Put("/registry/leases/a/hot",
        std::string(R"({"metadata":{"managedFields":[{"manager":")") + manager + "\"}]}}");
    Pass(std::chrono::seconds(5));
  }
  Delete("/registry/leases/a/hot");
  PutMany("/registry/pods/b/", 5, "");
  const HotKeysResponse hot = Top();
  EXPECT_NEAR(static_cast<double>(hot.window_millis()), 60'000, 1000);
  EXPECT_EQ(hot.total().writes(), 9);
  EXPECT_EQ(hot.total().bytes(), server_->View().UsageOfPrefix("/registry/").bytes());
  EXPECT_EQ(hot.keys(0).name(), "/registry/leases/a/hot");
  EXPECT_EQ(hot.keys(0).writes(), 4);
  EXPECT_EQ(hot.keys(0).writer(), "last\\x1b");
  EXPECT_THAT(NamesOf(hot.groups()), ElementsAre("/registry/pods/", "/registry/leases/"));
  EXPECT_THAT(NamesOf(hot.namespaces()), ElementsAre("b", "a"));
  top_.set_window_seconds(600);
  EXPECT_EQ(Top().keys(0).name(), "/cold");
  top_.set_prefix("/registry/pods/");
  EXPECT_THAT(NamesOf(Top().groups()), ElementsAre("/registry/pods/b/"));
}

TEST_F(UsageReportTest, TheLimitOnWorkAndCompactionsShortenTheWindow) {
  int64_t halfway = 0;
  for (int second = 0; second < 40; ++second) {
    Put(second < 30 ? "old" : "new", "");
    Pass(std::chrono::seconds(1));
    halfway = second == 19 ? Revision() : halfway;
  }
  const HotKeysResponse limited = Top(10);
  EXPECT_TRUE(limited.partial());
  EXPECT_THAT(NamesOf(limited.keys()), ElementsAre("new"));
  EXPECT_NEAR(static_cast<double>(limited.window_millis()), 10'000, 1000);
  Compact(halfway);
  const HotKeysResponse compacted = Top();
  EXPECT_FALSE(compacted.partial());
  EXPECT_EQ(compacted.total().writes(), 20);
  EXPECT_NEAR(static_cast<double>(compacted.window_millis()), 21'000, 1000);
}

}  // namespace
}  // namespace mainstay::api::admin
