// Tests CostTable, which adds up the cost of each client's requests, and the limit on log lines
// about slow requests. Both must stay bounded, yet still report the most expensive clients and the
// slowest requests.
#include <chrono>
#include <optional>
#include <string>
#include <vector>

#include "gtest/gtest.h"

#include "api/rpc/cost_table.h"
#include "member/request/slow_line_limit.h"

namespace mainstay::api {
namespace {

using namespace std::chrono_literals;

void ChargeOne(CostTable& table,
               const std::string& address,
               const std::string& key,
               std::chrono::nanoseconds busy) {
  CallSubject subject;
  subject.address.Set(address);
  subject.AddKeys(key, {});
  table.Charge("Range", subject, {.requests = 1, .busy = busy});
}

TEST(CallSubjectTest, ThePrefixCoversTheRange) {
  const auto prefix = [](std::string_view key, std::string_view end) {
    CallSubject subject;
    subject.AddKeys(key, end);
    return std::string(subject.prefix.view());
  };
  EXPECT_EQ(prefix("/pods/", "/pods0"), "/pods/");
  EXPECT_EQ(prefix("/pods/page2", "/pods0"), "/pods/");
  EXPECT_EQ(prefix("/a", "/c"), "/");
  EXPECT_EQ(prefix("/a", "/bb"), "/");
  EXPECT_EQ(prefix({"\0", 1}, {"\0", 1}), "");
  EXPECT_EQ(prefix(std::string(999, 'k'), ""), std::string(ShortText::kBytesMax, 'k'));
}

// The table must rank the most expensive client first, even in a hard case. That client starts only
// after 10,000 other hosts have filled the table, and it uses a new port and a new key for each
// request.
TEST(CostTableTest, FindsAHeavyClientInAFullTable) {
  CostTable table;
  for (int i = 0; i < 20'000; ++i) {
    const std::string number = std::to_string(i);
    ChargeOne(table, "host" + number + ":1", "k", 20us);
    if (i >= 10'000 && i % 10 == 0) {
      ChargeOne(table, "heavy:" + number, "/users/" + number + "/name", 19us);
    }
  }
  const std::vector<ClientCost> ranked = RankCosts(table.Drain());
  ASSERT_EQ(ranked.size(), 512u);
  EXPECT_TRUE(ranked[0].subject.address.view().starts_with("heavy:"));
  EXPECT_EQ(ranked[0].subject.prefix.view(), "/users/1");
  EXPECT_GT(ranked[0].usage.requests, 900u);
  EXPECT_LE(ranked[0].usage.requests, 1000u);
  EXPECT_TRUE(table.Drain().empty());
}

TEST(CostTableTest, MergesEventLoopsAndReportsTheBusiestConnection) {
  CostTable first, second;
  ChargeOne(first, "h:1", "/a/b/x", 1ms);
  ChargeOne(second, "h:2", "/a/b/y", 9ms);
  ChargeOne(second, "h:3", "/a/b/z", 1ms);
  const std::vector<ClientCost> ranked = RankCosts({first.Drain().at(0), second.Drain().at(0)});
  ASSERT_EQ(ranked.size(), 1u);
  EXPECT_EQ(ranked[0].subject.address.view(), "h:2");
  EXPECT_EQ(ranked[0].subject.prefix.view(), "/a/b/");
  EXPECT_EQ(ranked[0].usage.busy, 11ms);
  EXPECT_TRUE(ranked[0].several_connections);
}

TEST(CostTableTest, MergesSiblingPrefixesOfOneClient) {
  CostTable table;
  for (int i = 0; i < 60; ++i) {
    ChargeOne(table, "backup:1", "/registry/" + std::to_string(i) + "/", 100ms);
  }
  ChargeOne(table, "backup:1", "/health/check/", 1ms);
  ChargeOne(table, "other:1", "/registry/pods/", 150ms);
  const ClientCost first = RankCosts(table.Drain()).at(0);
  EXPECT_EQ(first.subject.address.view(), "backup:1");
  EXPECT_EQ(first.subject.prefix.view(), "/registry/");
  EXPECT_EQ(first.usage.busy, 6s);
}

TEST(SlowLineLimitTest, CountsWhatItSuppressesAndAdmitsTheSlowest) {
  MetricRegistry metrics;
  member::SlowLineLimit limit(metrics);
  for (int i = 0; i < 60; ++i) {
    EXPECT_EQ(limit.Admit(1s, 1s).has_value(), i < 50);
  }
  EXPECT_EQ(limit.Admit(2s, 3s), 10u);
  EXPECT_EQ(limit.Admit(10s, 3s), std::nullopt);
  EXPECT_EQ(limit.Admit(11s, 1s), 1u);
}

}  // namespace
}  // namespace mainstay::api
