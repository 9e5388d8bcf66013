// Tests lineage IDs on a simulated cluster. A lineage ID tells a cluster apart from its restored
// copies. Each bootstrap, restore and --force-new-cluster must create a new ID. A member with a
// different ID must never disrupt the cluster. Each scenario runs with many seeds, which vary the
// timing.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <set>

#include "tests/sim/lineage_rig.h"
#include "tests/sim/seed_count.h"

namespace mainstay::sim {
namespace {

void ForEachLineageSeed(const std::function<void(LineageRig&)>& scenario) {
  for (uint64_t seed = 1; seed <= SeedCount(20) && !::testing::Test::HasFailure(); ++seed) {
    SCOPED_TRACE("seed " + std::to_string(seed));
    LineageRig rig(seed);
    scenario(rig);
  }
}

// Takes a snapshot, lets the cluster continue, and then restores only members 0 and 1.
void RestoreTwoOfThree(LineageRig& rig) {
  rig.BootstrapAndSave();
  rig.AdvanceTermAndLog();
  const uint64_t bump_revision = rig.Chance(50) ? 1'000'000'000 : 0;
  rig.Restore(0, bump_revision);
  rig.Restore(1, bump_revision);
}

TEST(LineageIdTest, ClustersWithEqualFlagsGetDifferentIdsThatSurviveRestarts) {
  std::set<uint64_t> ids;
  ForEachLineageSeed([&](LineageRig& rig) {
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

TEST(LineageIdTest, AnOldMemberDoesNotUndoARestoreAndCanRejoinEmpty) {
  ForEachLineageSeed([](LineageRig& rig) {
    RestoreTwoOfThree(rig);
    rig.ExpectOldMemberIsRefused();
    rig.EmptyAndRejoin(2, /*served_before=*/false);
    ASSERT_TRUE(rig.Serve({2}));
    EXPECT_THAT(rig.node(2).server().lineage(),
                ::testing::AnyOf(rig.node(0).server().lineage(), rig.node(1).server().lineage()));
    EXPECT_EQ(rig.RevisionOf(2), rig.RevisionOf(0));
  });
}

TEST(LineageIdTest, AnOldMemberWithoutAnIdDoesNotUndoARestore) {
  ForEachLineageSeed([](LineageRig& rig) {
    RestoreTwoOfThree(rig);
    rig.RemoveLineageFile(2);
    rig.ExpectOldMemberIsRefused();
  });
}

TEST(LineageIdTest, AnOldEtcdMemberDoesNotUndoARestore) {
  ForEachLineageSeed([](LineageRig& rig) {
    RestoreTwoOfThree(rig);
    rig.cluster.network.ActAs(2, Network::Implementation::kEtcd);
    rig.ExpectOldMemberIsRefused();
  });
}

// Until a member has replayed its WAL, its member list may not show that the cluster has served.
TEST(LineageIdTest, AnOldMemberDoesNotUndoARestoreWhileAPeerReplaysItsWal) {
  ForEachLineageSeed([](LineageRig& rig) {
    RestoreTwoOfThree(rig);
    rig.RemoveLineageFile(2);
    if (rig.Chance(50)) {
      rig.cluster.network.ActAs(2, Network::Implementation::kEtcd);
    }
    ASSERT_TRUE(rig.Serve({0, 1}));
    const int64_t acknowledged = rig.Write(5);
    rig.node(0).Kill();
    rig.node(1).Kill();
    rig.Start(2);
    rig.Start(0);
    rig.node(0).process().Stall("apply", rig.cluster.world.now() + std::chrono::seconds(5));
    rig.Run(std::chrono::seconds(10));
    rig.ExpectRefusalLasts(acknowledged);
  });
}

// Starts the restored members 0 and 1, and returns as soon as member 0 takes part in an election.
void RunUntilTheFirstElection(LineageRig& rig) {
  rig.Start(0);
  rig.Start(1);
  const MonoTime deadline = rig.cluster.world.now() + std::chrono::seconds(30);
  while (rig.node(0).server().GetStatus().raft_term <= 1) {
    ASSERT_TRUE(rig.cluster.world.now() < deadline && !rig.cluster.world.failed());
    rig.Run(std::chrono::microseconds(100));
  }
}

// Starts the restored members 0 and 1. Member 1 becomes ready. Member 0 stores and acknowledges its
// entries, but does not publish its own client URLs, so no member list shows that a quorum has
// served. With some seeds, member 0 applies no entry either.
void ServeBeforeMemberZeroPublishes(LineageRig& rig) {
  RunUntilTheFirstElection(rig);
  rig.node(0).process().Stall("timer", kNever);
  if (rig.Chance(50)) {
    rig.node(0).process().Stall("apply", kNever);
  }
  ASSERT_TRUE(rig.Serve({1}));
  ASSERT_FALSE(rig.node(0).ready());
}

TEST(LineageIdTest, AnOldMemberDoesNotUndoARestoreAfterAPeerCrashesInItsFirstStart) {
  ForEachLineageSeed([](LineageRig& rig) {
    RestoreTwoOfThree(rig);
    rig.RemoveLineageFile(2);
    if (rig.Chance(50)) {
      rig.cluster.network.ActAs(2, Network::Implementation::kEtcd);
    }
    ASSERT_NO_FATAL_FAILURE(ServeBeforeMemberZeroPublishes(rig));
    const int64_t acknowledged = rig.Write(5, /*via=*/1);
    ASSERT_GT(acknowledged, 0);
    rig.node(0).Kill();
    rig.node(1).Kill();
    rig.Start(2);
    rig.Start(0);
    rig.Run(std::chrono::seconds(10));
    rig.ExpectRefusalLasts(acknowledged);
  });
}

TEST(LineageIdTest, AnOldMemberDoesNotUndoARestoreIfAStoreIsNewerThanItsLineageFile) {
  ForEachLineageSeed([](LineageRig& rig) {
    RestoreTwoOfThree(rig);
    rig.cluster.network.ActAs(2, Network::Implementation::kEtcd);
    Node& node = rig.node(0);
    const member::StoredLineage restored =
        member::ReadLineage(node.disk(), node.member_dir()).value().value();
    ASSERT_NO_FATAL_FAILURE(ServeBeforeMemberZeroPublishes(rig));
    const int64_t acknowledged = rig.Write(5, /*via=*/1);
    ASSERT_GT(acknowledged, 0);
    rig.StopAll();
    ASSERT_EQ(member::WriteLineage(node.disk(), node.member_dir(), restored), Status());
    rig.Start(2);
    rig.Start(0);
    rig.Run(std::chrono::seconds(10));
    rig.ExpectRefusalLasts(acknowledged);
  });
}

// The members 0 and 1 crash at a random moment soon after the first election.
void CrashAfterTheFirstElection(LineageRig& rig) {
  RunUntilTheFirstElection(rig);
  rig.RunUpTo(std::chrono::milliseconds(20));
  rig.node(0).Kill();
  rig.node(1).Kill();
}

TEST(LineageIdTest, AnOldMemberDoesNotUndoARestoreAfterACrashInTheFirstElection) {
  ForEachLineageSeed([](LineageRig& rig) {
    RestoreTwoOfThree(rig);
    rig.cluster.network.ActAs(2, Network::Implementation::kEtcd);
    CrashAfterTheFirstElection(rig);
    rig.Start(2);
    rig.Start(0);
    rig.Run(std::chrono::seconds(10));
    ASSERT_EQ(rig.node(0).server().GetStatus().leader, raft::kNoMember);
    ASSERT_TRUE(rig.Serve({0, 1}));
    rig.ExpectRefusalLasts(rig.Write(1));
  });
}

// Member 0 returns with a member list in which its peers have not served, although they have.
TEST(LineageIdTest, AMemberThatCrashesInItsFirstStartRejoinsEtcdMembersOfTheSameRestore) {
  ForEachLineageSeed([](LineageRig& rig) {
    rig.BootstrapAndSave();
    for (const int i : {0, 1, 2}) {
      rig.Restore(i, 1000);
    }
    rig.cluster.network.ActAs(1, Network::Implementation::kEtcd);
    rig.cluster.network.ActAs(2, Network::Implementation::kEtcd);
    CrashAfterTheFirstElection(rig);
    ASSERT_TRUE(rig.Serve({1, 2}));
    rig.cluster.client_network.MoveLeader(rig.cluster.Leader(), rig.node(2).id(),
                                          std::chrono::seconds(5), [](const Response&) {});
    rig.Run(std::chrono::seconds(2));
    ASSERT_EQ(rig.cluster.Leader(), 2);
    EXPECT_TRUE(rig.Serve({0}));
  });
}

TEST(LineageIdTest, AnOldMemberDoesNotUndoARestoreByEtcdutl) {
  ForEachLineageSeed([](LineageRig& rig) {
    RestoreTwoOfThree(rig);
    rig.RemoveLineageFile(0);
    rig.RemoveLineageFile(1);
    if (rig.Chance(50)) {
      rig.RemoveLineageFile(2);
    }
    rig.ExpectOldMemberIsRefused();
  });
}

TEST(LineageIdTest, TwoRestoresOfOneSnapshotGetDifferentIds) {
  ForEachLineageSeed([](LineageRig& rig) {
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
// Checks that the restored cluster keeps its writes. Member 2 imitates etcd,
// so it sends no lineage ID that would reveal that its data predates the restore.
void PutOldDirectoryBack(LineageRig& rig, bool as_etcd) {
  rig.BootstrapAndSave();
  rig.AdvanceTermAndLog();
  if (!as_etcd) {
    rig.RemoveLineageFile(2);
  }
  const auto old_files = rig.node(2).CopyDataDir();
  for (const int i : {0, 1, 2}) {
    rig.Restore(i, 1000);
  }
  ASSERT_TRUE(rig.Serve({0, 1, 2}));
  const int64_t acknowledged = rig.Write(5);
  rig.Run(std::chrono::seconds(1));
  rig.node(2).Stop();
  rig.node(2).PutDataDir(old_files);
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

TEST(LineageIdTest, AnOldDirectoryBelowTheBumpedRevisionIsRefused) {
  ForEachLineageSeed([](LineageRig& rig) { PutOldDirectoryBack(rig, /*as_etcd=*/false); });
}

TEST(LineageIdTest, ASnapshotWithALowerRevisionDoesNotReplaceAHealthyStore) {
  ForEachLineageSeed([](LineageRig& rig) { PutOldDirectoryBack(rig, /*as_etcd=*/true); });
}

TEST(LineageIdTest, AnEtcdMemberOfTheSameRestoreIsAdmittedHoweverLateItStarts) {
  ForEachLineageSeed([](LineageRig& rig) {
    rig.BootstrapAndSave();
    for (const int i : {0, 1, 2}) {
      rig.Restore(i, 1000);
    }
    rig.cluster.network.ActAs(2, Network::Implementation::kEtcd);
    ASSERT_TRUE(rig.Serve({0, 1}));
    // Stop member 1 while member 2 joins and becomes the leader. Member 2 imitates etcd, so it
    // sends no lineage ID to prove that it comes from the same restore. After restarting, member 1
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

TEST(LineageIdTest, ARollingUpgradeGivesAllMembersOneId) {
  ForEachLineageSeed([](LineageRig& rig) {
    for (const int i : {0, 1, 2}) {
      rig.cluster.network.ActAs(i, Network::Implementation::kEtcd);
    }
    ASSERT_TRUE(rig.Serve({0, 1, 2}));
    ASSERT_GT(rig.Write(5), 0);
    const int first = static_cast<int>(rig.cluster.world.random().Below(3));
    for (const int step : {0, 1, 2}) {
      const int i = (first + step) % 3;
      rig.node(i).Stop();
      rig.RemoveLineageFile(i);
      rig.cluster.network.ActAs(i, Network::Implementation::kCurrent);
      rig.Start(i);
      rig.RunUpTo(std::chrono::milliseconds(rig.Chance(50) ? 20 : 4000));
    }
    ASSERT_TRUE(rig.Serve({0, 1, 2}));
    rig.Run(std::chrono::seconds(5));
    EXPECT_NE(rig.IdOf(0), 0u);
    EXPECT_THAT((std::vector{rig.IdOf(1), rig.IdOf(2)}), ::testing::Each(rig.IdOf(0)));
    EXPECT_EQ(rig.node(0).server().lineage().start, LineageStart::kInherited);
    EXPECT_GT(rig.Write(1), 0);
  });
}

TEST(LineageIdTest, AMemberThatRejoinsEmptyRefusesTheOldEtcdMemberOnceItHasCaughtUp) {
  ForEachLineageSeed([](LineageRig& rig) {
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

TEST(LineageIdTest, ForceNewClusterBeginsANewLineage) {
  ForEachLineageSeed([](LineageRig& rig) {
    ASSERT_TRUE(rig.Serve({0, 1, 2}));
    const uint64_t old_id = rig.IdOf(0);
    rig.node(0).Kill();
    rig.node(1).Kill();
    rig.node(2).may_exit = true;
    rig.node(0).options().force_new_cluster = true;
    ASSERT_TRUE(rig.Serve({0}));
    const mainstay::Lineage lineage = rig.node(0).server().lineage();
    EXPECT_TRUE(lineage.id != 0 && lineage.id != old_id);
    EXPECT_EQ(lineage.parent, old_id);
    EXPECT_EQ(lineage.start, LineageStart::kForced);
  });
}

}  // namespace
}  // namespace mainstay::sim
