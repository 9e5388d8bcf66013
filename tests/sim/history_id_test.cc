// Tests history IDs on a simulated cluster. A history ID tells a cluster apart from its restored
// copies. Each bootstrap, restore and --force-new-cluster must create a new ID. A member with a
// different ID must never disrupt the cluster. Each scenario runs with many seeds, which vary the
// timing.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <set>

#include "base/common/coding.h"
#include "base/common/log.h"
#include "member/datadir/history_file.h"
#include "member/datadir/restore.h"
#include "member/replication/snapshot_file.h"
#include "tests/sim/cluster.h"
#include "tests/sim/seed_count.h"
#include "tests/support/file_backend.h"

namespace mainstay::sim {
namespace {

// A cluster of three members that a test can snapshot, restore and restart.
class HistoryRig {
 public:
  explicit HistoryRig(uint64_t seed) : cluster(seed, Settings()) {}

  Node& node(int i) { return *cluster.nodes[static_cast<size_t>(i)]; }
  bool Chance(double percent) { return cluster.world.Chance(percent); }
  void Run(Span span) { cluster.world.RunFor(span); }
  void RunUpTo(Span span) { Run(cluster.world.Between(Span(0), span)); }
  uint64_t IdOf(int i) { return node(i).server().history().id; }
  int64_t RevisionOf(int i) { return node(i).server().View().revision(); }

  void Start(int i) { ASSERT_EQ(node(i).Start(), Status()); }
  // Starts each of `members` that is not running, with a random delay in between. Returns true if
  // all `members` become ready within 30 seconds.
  bool Serve(const std::vector<int>& members) {
    for (const int i : members) {
      if (!node(i).running()) {
        Start(i);
        RunUpTo(std::chrono::milliseconds(Chance(50) ? 2 : 1500));
      }
    }
    const auto ready = [this](int i) { return node(i).ready(); };
    for (int round = 0; round < 300 && !std::ranges::all_of(members, ready); ++round) {
      Run(std::chrono::milliseconds(100));
    }
    return std::ranges::all_of(members, ready);
  }
  void StopAll() {
    for (const std::unique_ptr<Node>& one : cluster.nodes) {
      if (one->running()) {
        one->Stop();
      }
    }
  }
  // Writes through member 0. Returns the revision of the last write, or 0 if any of them fails.
  int64_t Write(int count) {
    int64_t revision = 0;
    for (int i = 0; i < count; ++i) {
      std::string put;
      AppendBytesField(&put, 1, "k" + std::to_string(i));
      std::optional<Response> response;
      cluster.client_network.Write(0, server::RequestKind::kPut, put, std::chrono::seconds(5),
                                   [&](Response result) { response = std::move(result); });
      while (!response && !cluster.world.failed()) {
        Run(std::chrono::milliseconds(5));
      }
      if (!response || !response->ok()) {
        return 0;
      }
      revision = response->revision;
    }
    return revision;
  }
  // Raises the cluster's Raft term and lengthens its log. A member with this data would win any
  // election against members that were restored from an earlier snapshot.
  void AdvanceTermAndLog() {
    for (int term = 0; term < 3; ++term) {
      ASSERT_TRUE(Serve({0, 1, 2}));
      ASSERT_GT(Write(15), 0);
      Run(std::chrono::seconds(1));
      StopAll();
    }
  }
  // Bootstraps a cluster, writes to it, saves a snapshot, and stops all members.
  void BootstrapAndSave() {
    ASSERT_TRUE(Serve({0, 1, 2}));
    ASSERT_GT(Write(10), 0);
    const auto stream = server::OpenSnapshot(node(0).server().PinState());
    ASSERT_TRUE(stream.ok());
    for (std::string chunk; snapshot_.size() < (*stream)->size(); snapshot_ += chunk) {
      chunk.clear();
      ASSERT_EQ((*stream)->Read(1 << 20, &chunk), Status());
    }
    StopAll();
  }
  void Restore(int i, uint64_t bump_revision) {
    Disk& disk = node(i).disk();
    node(i).EraseDataDir();
    ASSERT_EQ(disk.MakeDirs("/backup"), Status());
    ASSERT_EQ(WriteFileAtomically(disk, "/backup/db", snapshot_), Status());
    const auto open = [&disk](const std::string& dir) {
      return testing::FileBackend::Open(disk, dir);
    };
    ASSERT_EQ(server::RestoreMember(disk, open,
                                    {.snapshot = "/backup/db",
                                     .member = node(i).options(),
                                     .skip_hash_check = true,
                                     .bump_revision = bump_revision}),
              Status());
  }
  // Removes member i's history ID, which tells a cluster apart from its restored copies. The
  // member's data directory then looks as if etcd or an older Mainstay had written it.
  void RemoveHistoryFile(int i) {
    ASSERT_EQ(node(i).disk().Remove(node(i).member_dir() + server::kHistoryFile), Status());
  }
  void EmptyAndRejoin(int i, bool served_before) {
    server::JoinedCluster joined{node(i).cluster_id(), node(i).id(), {}, served_before};
    for (const std::unique_ptr<Node>& member : cluster.nodes) {
      joined.members.push_back({member->id(), {}});
    }
    node(i).Stop();
    node(i).Replace(std::move(joined));
  }

  // Starts members 0 and 1 (restored from a snapshot) and member 2 (still on its old data) in
  // random order. Checks that members 0 and 1 always refuse member 2, and that their new writes
  // survive elections.
  void ExpectOldMemberIsRefused() {
    if (Chance(50)) {
      Start(2);
      RunUpTo(std::chrono::seconds(3));
    }
    ASSERT_TRUE(Serve({0, 1}));
    const int64_t acknowledged = Write(20);
    ASSERT_GT(acknowledged, 0);
    if (!node(2).running()) {
      Start(2);
    }
    ExpectRefusalLasts(acknowledged);
  }
  void ExpectRefusalLasts(int64_t acknowledged) {
    for (int election = 0; election < 3; ++election) {
      RunUpTo(std::chrono::seconds(5));
      node(election % 2).Kill();
      Run(std::chrono::seconds(5));
      ASSERT_TRUE(Serve({0, 1}));
      ASSERT_EQ(Write(1), ++acknowledged);
    }
    EXPECT_FALSE(node(2).ready());
    EXPECT_EQ(node(2).server().GetStatus().leader, raft::kNoMember);
    EXPECT_NE(IdOf(0), 0u);
    EXPECT_EQ(IdOf(0), IdOf(1));
    EXPECT_NE(IdOf(0), IdOf(2));
    EXPECT_THAT(cluster.world.violations(), ::testing::IsEmpty());
  }

  Cluster cluster;

 private:
  static ClusterOptions Settings() {
    SetLogLevel(LogLevel::kFatal);
    ClusterOptions out;
    out.one_history = false;
    out.server.wal_segment_bytes = 16 << 10;
    out.server.snapshot_count = 20;
    out.server.snapshot_catchup_entries = 5;
    return out;
  }

  std::string snapshot_;
};

void ForEachHistorySeed(const std::function<void(HistoryRig&)>& scenario) {
  for (uint64_t seed = 1; seed <= SeedCount(20) && !::testing::Test::HasFailure(); ++seed) {
    SCOPED_TRACE("seed " + std::to_string(seed));
    HistoryRig rig(seed);
    scenario(rig);
  }
}

// Takes a snapshot, lets the cluster continue, and then restores only members 0 and 1.
void RestoreTwoOfThree(HistoryRig& rig) {
  rig.BootstrapAndSave();
  rig.AdvanceTermAndLog();
  const uint64_t bump_revision = rig.Chance(50) ? 1'000'000'000 : 0;
  rig.Restore(0, bump_revision);
  rig.Restore(1, bump_revision);
}

TEST(HistoryIdTest, ClustersWithEqualFlagsGetDifferentIdsThatSurviveRestarts) {
  std::set<uint64_t> ids;
  ForEachHistorySeed([&](HistoryRig& rig) {
    ASSERT_TRUE(rig.Serve({0, 1}));
    const uint64_t id = rig.IdOf(0);
    EXPECT_TRUE(id != 0 && ids.insert(id).second);
    ASSERT_GT(rig.Write(50), 0);
    rig.node(0).LosePower(Survival::kNothing);
    rig.node(1).LosePower(Survival::kNothing);
    ASSERT_TRUE(rig.Serve({0, 1, 2}));
    EXPECT_THAT((std::vector{rig.IdOf(0), rig.IdOf(1), rig.IdOf(2)}), ::testing::Each(id));
  });
}

TEST(HistoryIdTest, AnOldMemberDoesNotUndoARestoreAndCanRejoinEmpty) {
  ForEachHistorySeed([](HistoryRig& rig) {
    RestoreTwoOfThree(rig);
    rig.ExpectOldMemberIsRefused();
    rig.EmptyAndRejoin(2, /*served_before=*/false);
    ASSERT_TRUE(rig.Serve({2}));
    EXPECT_EQ(rig.node(2).server().history(), rig.node(0).server().history());
    EXPECT_EQ(rig.RevisionOf(2), rig.RevisionOf(0));
  });
}

TEST(HistoryIdTest, AnOldMemberWithoutAnIdDoesNotUndoARestore) {
  ForEachHistorySeed([](HistoryRig& rig) {
    RestoreTwoOfThree(rig);
    rig.RemoveHistoryFile(2);
    rig.ExpectOldMemberIsRefused();
  });
}

TEST(HistoryIdTest, AnOldEtcdMemberDoesNotUndoARestore) {
  ForEachHistorySeed([](HistoryRig& rig) {
    RestoreTwoOfThree(rig);
    rig.cluster.network.ActAs(2, Network::Implementation::kEtcd);
    rig.ExpectOldMemberIsRefused();
  });
}

TEST(HistoryIdTest, AnOldMemberDoesNotUndoARestoreByEtcdutl) {
  ForEachHistorySeed([](HistoryRig& rig) {
    RestoreTwoOfThree(rig);
    rig.RemoveHistoryFile(0);
    rig.RemoveHistoryFile(1);
    if (rig.Chance(50)) {
      rig.RemoveHistoryFile(2);
    }
    rig.ExpectOldMemberIsRefused();
  });
}

TEST(HistoryIdTest, TwoRestoresOfOneSnapshotGetDifferentIds) {
  ForEachHistorySeed([](HistoryRig& rig) {
    rig.BootstrapAndSave();
    for (const int i : {0, 1, 2}) {
      rig.Restore(i, 0);
    }
    rig.AdvanceTermAndLog();
    rig.Restore(0, 0);
    rig.Restore(1, 0);
    rig.ExpectOldMemberIsRefused();
  });
}

// Restores all three members from a snapshot, and then gives member 2 its old data directory back.
// Checks that the restored cluster keeps its writes. Member 2 imitates etcd or an older Mainstay,
// so it sends no history ID that would reveal that its data predates the restore.
void PutOldDirectoryBack(HistoryRig& rig, bool as_etcd) {
  rig.BootstrapAndSave();
  rig.AdvanceTermAndLog();
  Disk& disk = rig.node(2).disk();
  if (!as_etcd) {
    rig.RemoveHistoryFile(2);
  }
  std::map<std::string, std::string> old_files;
  for (const std::string& path : disk.FilesBelow(rig.node(2).member_dir())) {
    old_files[path] = disk.Content(path);
  }
  for (const int i : {0, 1, 2}) {
    rig.Restore(i, 1000);
  }
  ASSERT_TRUE(rig.Serve({0, 1, 2}));
  const int64_t acknowledged = rig.Write(5);
  rig.Run(std::chrono::seconds(1));
  rig.node(2).Stop();
  rig.node(2).EraseDataDir();
  for (const auto& [path, content] : old_files) {
    ASSERT_EQ(disk.MakeDirs(path.substr(0, path.rfind('/'))), Status());
    ASSERT_EQ(WriteFileAtomically(disk, path, content), Status());
  }
  if (as_etcd) {
    rig.cluster.network.ActAs(2, Network::Implementation::kEtcd);
  }
  rig.Start(2);
  rig.Run(std::chrono::seconds(30));
  for (const int i : {0, 1}) {
    EXPECT_EQ(rig.RevisionOf(i), acknowledged);
  }
  EXPECT_EQ(rig.Write(1), acknowledged + 1);
}

TEST(HistoryIdTest, AnOldDirectoryBelowTheBumpedRevisionIsRefused) {
  ForEachHistorySeed([](HistoryRig& rig) { PutOldDirectoryBack(rig, /*as_etcd=*/false); });
}

TEST(HistoryIdTest, ASnapshotWithALowerRevisionDoesNotReplaceAHealthyStore) {
  ForEachHistorySeed([](HistoryRig& rig) { PutOldDirectoryBack(rig, /*as_etcd=*/true); });
}

TEST(HistoryIdTest, AnEtcdMemberOfTheSameRestoreIsAdmittedHoweverLateItStarts) {
  ForEachHistorySeed([](HistoryRig& rig) {
    rig.BootstrapAndSave();
    for (const int i : {0, 1, 2}) {
      rig.Restore(i, 1000);
    }
    rig.cluster.network.ActAs(2, Network::Implementation::kEtcd);
    ASSERT_TRUE(rig.Serve({0, 1}));
    // Stop member 1 while member 2 joins and becomes the leader. Member 2 imitates etcd, so it
    // sends no history ID to prove that it comes from the same restore. After restarting, member 1
    // must still follow member 2, although the two have never been connected.
    rig.node(1).Stop();
    ASSERT_TRUE(rig.Serve({0, 2}));
    ASSERT_GT(rig.Write(5), 0);
    rig.cluster.client_network.MoveLeader(rig.cluster.Leader(), rig.node(2).id(),
                                          std::chrono::seconds(5), [](const Response&) {});
    rig.Run(std::chrono::seconds(2));
    ASSERT_EQ(rig.cluster.Leader(), 2);
    EXPECT_TRUE(rig.Serve({1}));
  });
}

TEST(HistoryIdTest, ARollingUpgradeGivesAllMembersOneId) {
  ForEachHistorySeed([](HistoryRig& rig) {
    const auto before =
        rig.Chance(50) ? Network::Implementation::kEtcd : Network::Implementation::kOlderMainstay;
    for (const int i : {0, 1, 2}) {
      rig.cluster.network.ActAs(i, before);
    }
    ASSERT_TRUE(rig.Serve({0, 1, 2}));
    ASSERT_GT(rig.Write(5), 0);
    const int first = static_cast<int>(rig.cluster.world.random().Below(3));
    for (const int step : {0, 1, 2}) {
      const int i = (first + step) % 3;
      rig.node(i).Stop();
      rig.RemoveHistoryFile(i);
      rig.cluster.network.ActAs(i, Network::Implementation::kCurrent);
      rig.Start(i);
      rig.RunUpTo(std::chrono::milliseconds(rig.Chance(50) ? 20 : 4000));
    }
    ASSERT_TRUE(rig.Serve({0, 1, 2}));
    rig.Run(std::chrono::seconds(5));
    EXPECT_NE(rig.IdOf(0), 0u);
    EXPECT_THAT((std::vector{rig.IdOf(1), rig.IdOf(2)}), ::testing::Each(rig.IdOf(0)));
    EXPECT_EQ(rig.node(0).server().history().start, HistoryStart::kInherited);
    EXPECT_GT(rig.Write(1), 0);
  });
}

TEST(HistoryIdTest, NoIdIsGeneratedWhileAnOlderMainstayMayHoldOne) {
  ForEachHistorySeed([](HistoryRig& rig) {
    ASSERT_TRUE(rig.Serve({0, 1, 2}));
    const uint64_t id = rig.IdOf(2);
    rig.StopAll();
    rig.RemoveHistoryFile(0);
    rig.RemoveHistoryFile(1);
    rig.cluster.network.ActAs(2, Network::Implementation::kOlderMainstay);
    ASSERT_TRUE(rig.Serve({0, 1, 2}));
    rig.Run(std::chrono::seconds(5));
    rig.node(2).Stop();
    rig.cluster.network.ActAs(2, Network::Implementation::kCurrent);
    ASSERT_TRUE(rig.Serve({2}));
    rig.Run(std::chrono::seconds(3));
    EXPECT_THAT((std::vector{rig.IdOf(0), rig.IdOf(1), rig.IdOf(2)}), ::testing::Each(id));
  });
}

TEST(HistoryIdTest, AMemberThatRejoinsEmptyRefusesTheOldEtcdMemberOnceItHasCaughtUp) {
  ForEachHistorySeed([](HistoryRig& rig) {
    RestoreTwoOfThree(rig);
    rig.cluster.network.ActAs(2, Network::Implementation::kEtcd);
    rig.Start(2);
    ASSERT_TRUE(rig.Serve({0, 1}));
    const int64_t acknowledged = rig.Write(5);
    // Set force_vote, because a member that has lost its data normally does not vote until it has
    // caught up. Member 0 needs member 1's vote for a quorum: the only other voter is member 2,
    // which is refused because its data predates the restore.
    rig.node(1).options().force_vote = true;
    rig.EmptyAndRejoin(1, /*served_before=*/false);
    rig.Run(std::chrono::seconds(5));
    // Let member 2, which has data from before the restore, connect to member 1 while member 1 is
    // still empty. Block member 2's messages until member 1 has caught up. Member 1 must then
    // refuse member 2, even on the connection that is already open.
    rig.Start(1);
    ASSERT_TRUE(rig.cluster.network.HaveStream(1, 2));
    rig.cluster.network.Cut(2, 1);
    ASSERT_TRUE(rig.Serve({1}));
    rig.cluster.network.HealAll();
    rig.ExpectRefusalLasts(acknowledged);
  });
}

TEST(HistoryIdTest, ForceNewClusterBeginsANewHistory) {
  ForEachHistorySeed([](HistoryRig& rig) {
    ASSERT_TRUE(rig.Serve({0, 1, 2}));
    const uint64_t old_id = rig.IdOf(0);
    rig.node(0).Kill();
    rig.node(0).options().force_new_cluster = true;
    ASSERT_TRUE(rig.Serve({0}));
    const mainstay::History history = rig.node(0).server().history();
    EXPECT_TRUE(history.id != 0 && history.id != old_id);
    EXPECT_EQ(history.parent, old_id);
    EXPECT_EQ(history.start, HistoryStart::kForced);
  });
}

}  // namespace
}  // namespace mainstay::sim
