// Directed tests on a simulated cluster. They cover basic service, the size of the WAL, the strict
// reconfiguration check, and the determinism of the simulator.
#include "tests/sim/cluster.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>

#include "base/common/coding.h"
#include "base/common/log.h"
#include "tests/sim/faults.h"
#include "tests/sim/requests.h"
#include "tests/sim/run.h"
#include "tests/support/block_counts.h"

namespace mainstay::sim {
namespace {

using std::chrono::seconds;

std::string IncompressibleBytes(size_t size) {
  SeededRandom random(1);
  std::string out;
  while (out.size() < size) {
    AppendBE64(&out, random.Next64());
  }
  return out;
}

TEST(Cluster, ThreeMembersElectALeaderAndEachServesRequests) {
  Cluster cluster(1, {});
  cluster.StartAll();
  cluster.world.RunFor(seconds(10));
  ASSERT_FALSE(cluster.world.failed()) << cluster.world.violations().front();
  ASSERT_NE(cluster.Leader(), -1);
  for (const auto& node : cluster.nodes) {
    EXPECT_TRUE(node->ready()) << node->number();
  }
  std::vector<Response> puts;
  for (int node = 0; node < 3; ++node) {
    const std::string key = "k" + std::to_string(node);
    cluster.client_network.Write(node, member::RequestKind::kPut, PutBytes(key, "v"), seconds(5),
                                 [&](Response response) { puts.push_back(std::move(response)); });
  }
  cluster.world.RunFor(seconds(1));
  ASSERT_EQ(puts.size(), 3U);
  for (const Response& put : puts) {
    EXPECT_TRUE(put.ok()) << put.node << " " << static_cast<int>(put.error);
  }
  EXPECT_EQ(cluster.history.revision(), 4);
  // Each member must see the key that was written through another member.
  std::vector<Response> reads;
  for (int node = 0; node < 3; ++node) {
    const std::string key = "k" + std::to_string((node + 1) % 3);
    cluster.client_network.Range(node, RangeBytes({.key = key}), seconds(5),
                                 [&](Response response) { reads.push_back(std::move(response)); });
  }
  cluster.world.RunFor(seconds(1));
  ASSERT_EQ(reads.size(), 3U);
  for (const Response& read : reads) {
    EXPECT_TRUE(read.ok());
    EXPECT_EQ(read.revision, 4);
    EXPECT_EQ(read.range.kvs.size(), 1U);
  }
}

// Tests that the WAL stays within --max-wals segments plus the active segment, even if
// --snapshot-count is never reached. The tests write few entries, but each entry fills a quarter of
// a segment.
class WalSizeTest : public ::testing::Test {
 protected:
  WalSizeTest() {
    cluster_.StartAll();
    cluster_.world.RunFor(seconds(10));
  }
  // Sends `request` the given number of times, and returns the leader's peak number of WAL
  // segments. A member can delete a segment only after it has flushed its store. The writes finish
  // before the next periodic flush, so the member must start an extra flush to stay within the
  // limit.
  size_t Write(int count, member::RequestKind kind, const std::string& request) {
    const int leader = cluster_.Leader();
    size_t most = 0;
    for (int i = 0; i < count; ++i) {
      cluster_.client_network.Write(leader, kind, request, seconds(5),
                                    [](const Response& response) { EXPECT_TRUE(response.ok()); });
      cluster_.world.RunFor(std::chrono::milliseconds(50));
      most = std::max(most, Segments(NodeAt(leader)));
    }
    return most;
  }
  size_t Put(int count) { return Write(count, member::RequestKind::kPut, PutBytes("k", large_)); }
  Node& NodeAt(int number) { return *cluster_.nodes.at(static_cast<size_t>(number)); }
  Node& Follower() { return NodeAt((cluster_.Leader() + 1) % 3); }
  static size_t Segments(Node& node) {
    const std::vector<std::string> names = node.disk().List(node.member_dir() + "/wal").value();
    return static_cast<size_t>(std::ranges::count_if(
        names, [](const std::string& name) { return name.ends_with(".wal"); }));
  }
  void TearDown() override { EXPECT_EQ(cluster_.world.violations(), std::vector<std::string>()); }

  const std::string large_ = IncompressibleBytes(64 << 10);
  Cluster cluster_{1, {}};
};

TEST_F(WalSizeTest, StaysBoundedWithLargeValuesWhileAFollowerIsDown) {
  Node& follower = Follower();
  follower.Stop();
  EXPECT_LE(Put(100), 6U);
  cluster_.StartAll();
  cluster_.world.RunFor(seconds(10));
  EXPECT_EQ(follower.server().GetStatus().revision, cluster_.history.revision());
}

TEST_F(WalSizeTest, StaysBoundedWithLargeNoOpRequests) {
  EXPECT_LE(Write(100, member::RequestKind::kDeleteRange, DeleteBytes(large_)), 6U);
}

TEST_F(WalSizeTest, StaysBoundedWithFrequentRestarts) {
  Node& follower = Follower();
  for (int i = 0; i < 40; ++i) {
    Put(1);
    follower.Stop();
    cluster_.StartAll();
    cluster_.world.RunFor(seconds(1));
  }
  EXPECT_LE(Segments(follower), 6U);
}

TEST_F(WalSizeTest, MemberStartsOnACompletelyFullDisk) {
  Node& follower = Follower();
  follower.Stop();
  constexpr uint64_t kLarge = uint64_t{1} << 40;
  follower.disk().SetCapacity(kLarge);
  follower.disk().SetCapacity(kLarge - *follower.disk().FreeBytes("/"));
  cluster_.StartAll();
  cluster_.world.RunFor(seconds(10));
  EXPECT_TRUE(follower.ready());
}

// Runs a few seeds in which members are paused during membership changes. Returns the first
// violation, or an empty string if there is none.
std::string FirstViolationWithFrozenMembers(bool strict_reconfig_check) {
  for (uint64_t seed = 1; seed <= 4; ++seed) {
    ClusterOptions options;
    options.server.strict_reconfig_check = strict_reconfig_check;
    Cluster cluster(seed, options);
    cluster.StartAll();
    cluster.world.RunFor(seconds(10));
    LoadPattern load(cluster.world);
    Faults faults(cluster, load, {.pause_max = seconds(1), .only = {"freeze"}});
    faults.Start();
    cluster.world.RunFor(seconds(90));
    if (cluster.world.failed()) {
      return cluster.world.violations().front();
    }
  }
  return "";
}

TEST(Cluster, StrictReconfigCheckPreventsQuorumLoss) {
  EXPECT_EQ(FirstViolationWithFrozenMembers(true), "");
  const std::string found = FirstViolationWithFrozenMembers(false);
  EXPECT_NE(found.find("an accepted membership change leaves"), std::string::npos) << found;
}

TEST(Cluster, RunsReachEveryPartOfTheStorageEngine) {
  SetLogLevel(LogLevel::kFatal);
  StoreCounts all;
  const auto reached_all = [&all] {
    return all.sealed_segments > 0 && all.compacted_segments > 0 && all.failed_collections > 0 &&
           all.collections > all.failed_collections && all.begun_checkpoints > all.checkpoints &&
           all.starts_from_checkpoint > 0 && all.damaged_stores > 0 && all.comparisons > 0 &&
           all.delta_blocks > 0;
  };
  for (uint64_t seed = 1; seed <= 40 && !reached_all(); ++seed) {
    const RunOptions options{.seed = seed, .faults = {"job", "kill", "rot"}};
    const RunResult result = sim::Run(options);
    ASSERT_THAT(result.violations, ::testing::IsEmpty()) << "mainstay_sim " << FlagsOf(options);
    all += result.store;
  }
  EXPECT_TRUE(reached_all()) << "see mainstay_sim --faults job,kill,rot --seeds 40";
}

TEST(Cluster, ACopyOfTheValueLogSurvivesCrashesAndSpreadsNoDamage) {
  SetLogLevel(LogLevel::kFatal);
  StoreCounts all;
  const auto reached_all = [&all] {
    return all.adopted_copies >= 10 && all.refused_copies > 0 && all.damaged_stores > 0;
  };
  for (uint64_t seed = 1; seed <= 40 && !reached_all(); ++seed) {
    const RunOptions options{.seed = seed, .faults = {"copy"}};
    const RunResult result = sim::Run(options);
    ASSERT_THAT(result.violations, ::testing::IsEmpty()) << "mainstay_sim " << FlagsOf(options);
    all += result.store;
  }
  EXPECT_TRUE(reached_all()) << "see mainstay_sim --faults copy --seeds 40";
}

TEST(Cluster, ALostValueIsAViolationAlthoughTheMemberCouldRepairIt) {
  Cluster cluster(1, {});
  cluster.StartAll();
  cluster.world.RunFor(seconds(10));
  cluster.client_network.Write(0, member::RequestKind::kPut, PutBytes("k", "v"), seconds(5),
                               [](const Response&) {});
  cluster.world.RunFor(seconds(1));
  Node& node = *cluster.nodes[0];
  node.Stop();
  node.disk().FlipBit(node.store_dir() + "/0000000000000000.z.rec",
                      backend::kBlockHeaderBytes + backend::kRecordHeaderBytes, 0);
  cluster.StartAll();
  EXPECT_THAT(cluster.world.violations(),
              ::testing::Contains(::testing::HasSubstr("member 0 has lost data")));
}

TEST(Cluster, TheClientNetworkDelaysAndLosesMessages) {
  Cluster cluster(1, {});
  cluster.StartAll();
  cluster.world.RunFor(seconds(10));
  cluster.client_network.SetDelays(seconds(1), /*lost_percent=*/30);
  int served = 0, lost = 0;
  for (int i = 0; i < 50; ++i) {
    cluster.client_network.Range(
        0, RangeBytes({.key = "k"}), seconds(5),
        [&](const Response& response) { ++(response.ok() ? served : lost); });
  }
  cluster.world.RunFor(std::chrono::milliseconds(500));
  const int served_early = served;
  cluster.world.RunFor(seconds(5));
  EXPECT_GT(served, served_early);
  EXPECT_GT(lost, 0);
}

uint64_t TraceOf(uint64_t seed) {
  Cluster cluster(seed, {});
  cluster.StartAll();
  for (int i = 0; i < 100; ++i) {
    cluster.client_network.Write(i % 3, member::RequestKind::kPut,
                                 PutBytes(std::to_string(i % 7), "v"), seconds(5),
                                 [](const Response&) {});
    cluster.world.RunFor(std::chrono::milliseconds(100));
  }
  EXPECT_EQ(cluster.world.violations(), std::vector<std::string>());
  return cluster.world.trace();
}

TEST(Cluster, SameSeedProducesSameTrace) {
  const uint64_t first = TraceOf(7);
  EXPECT_EQ(TraceOf(7), first);
  EXPECT_NE(TraceOf(8), first);
}

}  // namespace
}  // namespace mainstay::sim
