#include "api/rpc/recent_traffic.h"

#include <gtest/gtest.h>

#include "api/rpc/client_table.h"
#include "kube/layout.h"

namespace mainstay::api {
namespace {

using namespace std::chrono_literals;

class RecentTrafficTest : public ::testing::Test {
 protected:
  // Counts a read that takes 2 ms, and another second in which the client reads the response.
  void Read(std::string_view key, std::string_view range_end = {}, uint64_t bytes = 10) {
    CallTrace trace(now_);
    trace.subject.AddKeys(key, range_end);
    trace.SetReadOnly(range_end.empty() ? ReadMethod::kGet : ReadMethod::kList,
                      SharedPrefixOf(key, range_end));
    trace.response_bytes = bytes;
    trace.Lap(CallPhase::kRead, now_ + 2ms);
    trace.Lap(CallPhase::kSending, now_ + 1002ms);
    traffic_.CountRead(trace);
  }
  TrafficCounts Since(MonoTime since) {
    TrafficCounts sum;
    sum.since = since;
    traffic_.AddTo(sum);
    return sum;
  }
  ReadTally Tally(const std::string& group, ReadMethod method = ReadMethod::kGet) {
    return Since(0s).groups[group][static_cast<size_t>(method)];
  }

  MonoTime now_ = 1000s;
  RecentTraffic traffic_{std::make_shared<kube::Layout>()};
};

TEST_F(RecentTrafficTest, GroupsReadsByResourceOrDirectory) {
  const std::string bindings =
      "/registry/admissionregistration.k8s.io/validatingadmissionpolicybindings/";
  Read("/registry/pods/shop/web");
  Read("/registry/pods");
  Read("/registry/pods/shop/", "/registry/pods/shop0", 500);
  Read("/registry/pods/shop/next-page", "/registry/pods0", 200);
  Read("/registry/p", "/registry/q");
  Read(bindings + std::string(1000, 'x'));
  Read("/app/users/1");
  Read("health");
  EXPECT_EQ(Tally("/registry/pods/").reads, 2U);
  EXPECT_EQ(Tally("/registry/pods/", ReadMethod::kList).bytes, 700U);
  EXPECT_EQ(Tally("/registry/", ReadMethod::kList).reads, 1U);
  EXPECT_EQ(Tally(bindings).reads, 1U);
  EXPECT_EQ(Tally("/app/").reads, 1U);
  EXPECT_EQ(Tally("(top level)").reads, 1U);
  EXPECT_EQ(Since(0s).lists.count(), 3U);
  EXPECT_DOUBLE_EQ(Since(0s).gets.Summarize().p99_seconds, 0.002);
}

TEST_F(RecentTrafficTest, ManyGroupsNeitherGrowTheTableNorHideHeavyReads) {
  for (int i = 0; i < 5000; ++i) {
    Read("/junk" + std::to_string(i) + "/key");
    if (i >= 1000 && i % 20 == 0) {
      Read("/registry/pods/shop/web");
    }
    if (i == 2000) {
      Read("/large/key", {}, 1'000'000);
    }
  }
  const TrafficCounts counts = Since(0s);
  EXPECT_LE(counts.groups.size(), RecentTraffic::kGroupsMax);
  uint64_t total = 0;
  for (const auto& [group, tallies] : counts.groups) {
    total += tallies[0].reads;
  }
  EXPECT_EQ(total, 5201U);
  EXPECT_GE(Tally("/registry/pods/").reads, 199U);
  EXPECT_EQ(Tally("/large/").reads, 1U);
}

TEST_F(RecentTrafficTest, OldPeriodsAreLeftOutAndReplaced) {
  for (; now_ < 1200s; now_ += 10s) {
    Read("/app/key");
  }
  EXPECT_EQ(Tally("/app/").reads, 7U);
  EXPECT_EQ(Since(1185s).gets.count(), 2U);
  EXPECT_TRUE(Since(1200s).groups.empty());
}

TEST(ClientRecordTest, TheRatesOfRarelyUsedConnectionsAddUpToTheClientsRate) {
  // 200 connections take turns to send 10 requests each second.
  double sum = 0;
  for (int i = 0; i < 200; ++i) {
    ClientRecord record(1, net::Peer(), nullptr);
    for (MonoTime now = i * 100ms; now < 102s; now += 20s) {
      record.Charge("", {.requests = 1}, now);
    }
    sum += record.RecentRates(102s).requests;
  }
  EXPECT_NEAR(sum, 10, 0.1);
}

}  // namespace
}  // namespace mainstay::api
