// Tests recovery from damaged files, read errors and power loss on simulated disks.
//
// A member must either serve every acknowledged write or fail to start with a specific error. A
// cluster must repair a damaged member as long as a majority is intact.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "base/common/coding.h"
#include "base/common/log.h"
#include "member/datadir/log_salvage.h"
#include "tests/sim/cluster.h"
#include "tests/sim/seed_count.h"
#include "tests/support/file_backend.h"

namespace mainstay::sim {
namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;
using ::testing::HasSubstr;
using ::testing::IsEmpty;

// A simulated cluster with helpers that write to it and damage its files.
class Rig {
 public:
  Rig(uint64_t seed, int members) : cluster(seed, Settings(members)) {}

  Node& node(uint64_t i) { return *cluster.nodes[i]; }
  Random& random() { return cluster.world.random(); }
  void Run(Span span) { cluster.world.RunFor(span); }
  void Put(uint64_t through) {
    std::string put;
    AppendBytesField(&put, 1, std::to_string(random().Below(50)));
    AppendBytesField(&put, 2,
                     std::string(random().Below(2000), random().Below(4) == 0 ? '\0' : 'v'));
    cluster.client_network.Write(static_cast<int>(through), member::RequestKind::kPut, put,
                                 seconds(5), [this](const Response& response) {
                                   acknowledged = std::max(acknowledged,
                                                           response.ok() ? response.revision : 0);
                                 });
  }
  void Write(uint64_t count, uint64_t through = 0) {
    for (uint64_t i = 0; i < count; ++i) {
      Put(through);
      Run(milliseconds(20));
    }
  }
  // Starts all members. Returns true if each becomes ready and has every acknowledged revision. The
  // History class separately checks that the members agree on the content of those revisions.
  bool AllServeEverything() {
    cluster.StartAll();
    const auto whole = [](const std::unique_ptr<Node>& one) {
      return one->ready() && !one->server().GetHealth().log_incomplete;
    };
    for (int i = 0; i < 600 && !std::all_of(cluster.nodes.begin(), cluster.nodes.end(), whole);
         ++i) {
      Run(milliseconds(100));
    }
    Run(milliseconds(200));
    EXPECT_THAT(cluster.world.violations(), IsEmpty());
    return std::all_of(cluster.nodes.begin(), cluster.nodes.end(), [&](const auto& one) {
      return whole(one) && one->server().View().revision() >= acknowledged;
    });
  }
  Disk& Kill(uint64_t i) {
    node(i).Kill();
    node(i).disk().PowerOn(Survival::kEverything, random());
    return node(i).disk();
  }
  // Fills the store and several WAL segments, kills member 0, and damages one of its files. Returns
  // the path of that file.
  std::string WriteAndDamage() {
    EXPECT_TRUE(AllServeEverything());
    Write(random().Below(40));
    node(0).Stop();
    EXPECT_TRUE(AllServeEverything());
    Write(1 + random().Below(40));
    Disk& disk = Kill(0);
    const std::vector<std::string> paths = disk.FilesBelow("/m0");
    const std::string& path = paths[random().Below(paths.size())];
    node(0).ExpectStoreDamage();
    disk.Damage(path, static_cast<DamageKind>(random().Below(kDamageKindCount)), random());
    return path;
  }

  int64_t acknowledged = 0;  // The newest acknowledged revision.
  Cluster cluster;

 private:
  static ClusterOptions Settings(int members) {
    SetLogLevel(LogLevel::kFatal);
    ClusterOptions out;
    out.members = members;
    out.server.wal_segment_bytes = 16 << 10;
    out.server.snapshot_count = 20;
    out.server.snapshot_catchup_entries = 5;
    out.store.segment_bytes_min = 16 << 10;
    out.store.write_out_bytes = 2 << 10;
    return out;
  }
};

Status RepairLog(Node& node) {
  MS_ASSIGN_OR_RETURN(const member::DataDir dir, member::OpenDataDir(node.disk(), node.options()));
  MS_ASSIGN_OR_RETURN(const auto store, testing::FileBackend::Open(node.disk(), dir.store));
  MS_ASSIGN_OR_RETURN(const auto plan, member::PlanLogSalvage(node.disk(), dir, *store));
  return plan.damage.empty() ? Status() : member::RebuildLog(node.disk(), node.options(), plan);
}

TEST(RecoveryTest, DamagedSingleMemberServesAllWritesOrFailsWithASpecificError) {
  int refused = 0;
  for (uint64_t seed = 1; seed <= SeedCount(500); ++seed) {
    Rig rig(seed, 1);
    SCOPED_TRACE(std::to_string(seed) + " " + rig.WriteAndDamage());
    const Status status = rig.node(0).Start();
    if (status.ok()) {
      ASSERT_TRUE(rig.AllServeEverything());
      continue;
    }
    ++refused;
    ASSERT_THAT(status.ToString(),
                AllOf(HasSubstr("/m0/member/"), HasSubstr("restore a snapshot")));
    if (status.ToString().find("log repair") != std::string::npos) {
      // Interrupt the repair with a power loss. A second repair must then succeed.
      Disk& disk = rig.node(0).disk();
      disk.PowerOffAt(disk.steps() + 1 + rig.random().Below(30));
      ASSERT_TRUE(RepairLog(rig.node(0)).ok() || !disk.powered());
      disk.PowerOn(Survival::kRandom, rig.random());
      ASSERT_EQ(RepairLog(rig.node(0)), Status());
      ASSERT_EQ(rig.node(0).Start(), Status());
    }
  }
  EXPECT_GT(refused, 0);
}

TEST(RecoveryTest, DamagedMemberRecoversFromItsPeers) {
  for (uint64_t seed = 1; seed <= SeedCount(250); ++seed) {
    Rig rig(seed, 3);
    SCOPED_TRACE(std::to_string(seed) + " " + rig.WriteAndDamage());
    ASSERT_TRUE(rig.AllServeEverything());
  }
}

// A member installs a snapshot, and then loses one WAL segment before its first flush of the new
// store. The member must recover, whichever segment is lost. The case is hard because, at startup,
// a never-flushed store looks like the remains of an interrupted snapshot installation.
TEST(RecoveryTest, RecoversFromLosingAnyWalSegmentAfterASnapshot) {
  for (const bool store_was_faulty : {false, true}) {
    for (size_t lost = 0, count = 1; lost < count; ++lost) {
      Rig rig(1, 3);
      ASSERT_TRUE(rig.AllServeEverything());
      rig.Run(seconds(5));
      Disk& disk = rig.Kill(0);
      rig.node(0).options().max_wals = 1;
      if (store_was_faulty) {
        rig.node(0).ExpectStoreDamage();
        ASSERT_TRUE(disk.RemoveTree(rig.node(0).store_dir()).ok());
      } else {
        rig.Run(seconds(5));
        rig.Write(40, /*through=*/1);
        // Wait until the other members have flushed their stores and discarded old Raft entries, so
        // that member 0 needs a snapshot.
        rig.Run(seconds(65));
      }
      ASSERT_TRUE(rig.AllServeEverything());
      ASSERT_THAT(rig.node(0).store_dir(), HasSubstr("/store-"));
      // Stall the timer task, which starts the store's periodic flushes. The following writes then
      // exist only in the WAL, and the store from the snapshot stays unflushed.
      rig.node(0).process().Stall("timer", rig.cluster.world.now() + seconds(10));
      rig.Write(40);
      const std::vector<std::string> segments = rig.Kill(0).FilesBelow("/m0/member/wal");
      count = segments.size();
      ASSERT_GT(count, 2u);
      SCOPED_TRACE(segments[lost]);
      ASSERT_TRUE(disk.RemoveTree(segments[lost]).ok());
      ASSERT_TRUE(rig.AllServeEverything());
    }
  }
}

// Commits writes on members 0 and 1 only, and then deletes the path `lost` on member 1. Restarts
// members 1 and 2, while member 0 stays down with the only intact copy of those writes.
void LoseTheSecondCopy(Rig& rig, const std::string& lost) {
  ASSERT_TRUE(rig.AllServeEverything());
  rig.Kill(2);
  rig.Run(seconds(5));
  rig.Write(10);
  ASSERT_EQ(rig.acknowledged, 11);
  rig.Kill(0);
  ASSERT_TRUE(rig.Kill(1).RemoveTree(lost).ok());
  ASSERT_EQ(rig.node(1).Start(), Status());
  ASSERT_EQ(rig.node(2).Start(), Status());
  rig.Run(seconds(30));
}

// The followers have not applied the move when the old host asks them, so they list its address.
TEST(RecoveryTest, TheOldHostDoesNotServeAfterAMoveThatItsPeersApplyLate) {
  Rig rig(1, 3);
  ASSERT_TRUE(rig.AllServeEverything());
  const int leader = rig.cluster.Leader(), b = (leader + 1) % 3, c = (leader + 2) % 3;
  Node& old_host = rig.node(static_cast<uint64_t>(leader));
  member::JoinedCluster joined{old_host.cluster_id(), old_host.id(), {}, /*served_before=*/true};
  for (const auto& node : rig.cluster.nodes) {
    joined.members.push_back({node->id(), {Network::PeerUrlOf(node->number())}});
  }
  for (const int follower : {b, c}) {
    rig.cluster.network.Cut(follower, leader);
    rig.node(static_cast<uint64_t>(follower))
        .process()
        .Stall("apply", rig.cluster.world.now() + seconds(5));
  }
  rig.cluster.client_network.ChangeMembers(
      leader, {member::MemberChange::Kind::kUpdate, old_host.id(), {"http://moved:2380"}},
      seconds(1), [](const Response&) {});
  rig.Run(milliseconds(100));
  old_host.Kill();
  old_host.Replace(joined);
  rig.cluster.network.Heal(b, leader);
  rig.cluster.network.Heal(c, leader);
  Status exit;
  old_host.on_exit = [&exit](const Status& why) { exit = why; };
  ASSERT_EQ(old_host.Start(), Status());
  rig.Run(seconds(4));
  ASSERT_EQ(exit, Status());
  for (int i = 0; i < 3000 && exit.ok(); ++i) {
    rig.Run(milliseconds(10));
    ASSERT_FALSE(old_host.ready());
  }
  EXPECT_THAT(exit.ToString(), HasSubstr("has moved to http://moved:2380"));
}

// An installer adds a voter to a cluster of one, and kills it early in its first start. It
// then tries again, with the same directory or with a wiped one. The first voter has no quorum
// without the second, so it could not give the place to another directory.
TEST(RecoveryTest, ASecondVoterJoinsAfterAFailedFirstAttempt) {
  int wiped_after_response = 0;
  for (uint64_t seed = 1; seed <= SeedCount(60); ++seed) {
    SCOPED_TRACE(seed);
    Rig rig(seed, 2);
    Node &first = rig.node(0), &second = rig.node(1);
    first.options().initial_cluster.resize(1);
    ASSERT_EQ(first.Start(), Status());
    rig.Run(seconds(5));
    rig.Write(rig.random().Below(40));
    rig.cluster.client_network.ChangeMembers(0, {.peer_urls = {Network::PeerUrlOf(1)}}, seconds(1),
                                             [](const Response&) {});
    rig.Run(milliseconds(200));
    const auto view = first.server().Members();
    ASSERT_EQ(view->Voters().size(), 2u);
    member::JoinedCluster joined{view->cluster_id, view->Others(first.id()).front(), {}, false};
    for (const auto& [id, member] : view->members) {
      joined.members.push_back({id, member.peer_urls});
    }
    const auto has_served = [&] {
      return !first.server().Members()->Find(joined.self)->client_urls.empty();
    };

    second.Replace(joined);
    ASSERT_EQ(second.Start(), Status());
    const auto has_responded = [&] {
      return first.server().PinState().conf_state.places.members.contains(first.id());
    };
    // The first voter records its own place as soon as the second has responded.
    for (int i = 0; i < 100'000 && !has_responded() && !has_served(); ++i) {
      rig.Run(std::chrono::microseconds(100));
    }
    rig.Kill(1);
    // The joiner's last messages arrive, and the first voter may or may not step down.
    rig.Run(milliseconds(100 + rig.random().Below(3000)));
    if (!has_served() && seed % 4 != 0) {
      wiped_after_response += has_responded() ? 1 : 0;
      second.Replace(joined);
    }
    ASSERT_TRUE(rig.AllServeEverything());
    EXPECT_EQ(second.server().PinState().conf_state.places.members.size(), 2u);
  }
  EXPECT_GT(wiped_after_response, 0);
}

TEST(RecoveryTest, AMemberThatLostItsWalDoesNotVote) {
  for (const char* lost : {"/m1/member/wal", "/m1"}) {
    SCOPED_TRACE(lost);
    Rig rig(1, 3);
    LoseTheSecondCopy(rig, lost);
    EXPECT_EQ(rig.cluster.Leader(), -1);
    ASSERT_TRUE(rig.AllServeEverything());
    rig.Kill(0);
    rig.Run(seconds(5));
    EXPECT_NE(rig.cluster.Leader(), -1) << "member 1 must vote again after it has caught up";
  }
}

TEST(RecoveryTest, AnInitialMemberThatStartsLateVotes) {
  Rig rig(1, 3);
  ASSERT_TRUE(rig.node(0).Start().ok() && rig.node(1).Start().ok());
  rig.Run(seconds(5));
  rig.Kill(0);
  rig.Run(seconds(5));
  ASSERT_TRUE(rig.node(2).Start().ok());
  rig.Run(seconds(10));
  EXPECT_TRUE(rig.node(2).ready());
}

TEST(RecoveryTest, WrongWalDirOnAllMembersCanBeReverted) {
  Rig rig(1, 3);
  ASSERT_TRUE(rig.AllServeEverything());
  rig.Write(10);
  for (const char* wal_dir : {"/not-mounted", ""}) {
    for (uint64_t i = 0; i < 3; ++i) {
      EXPECT_THAT(rig.Kill(i).FilesBelow("/not-mounted"), IsEmpty());
      rig.node(i).options().wal_dir = wal_dir;
    }
    EXPECT_EQ(rig.AllServeEverything(), *wal_dir == '\0');
  }
}

// Returns the paths of all files that show that a member has discarded its store or its WAL.
std::vector<std::string> DiscardedFiles(Rig& rig) {
  std::vector<std::string> out;
  for (const std::unique_ptr<Node>& node : rig.cluster.nodes) {
    for (const std::string& path : node->disk().FilesBelow(node->member_dir())) {
      if (path.ends_with("/store.faulty") || path.ends_with(".damaged") ||
          path.find("/store-") != std::string::npos) {
        out.push_back(path);
      }
    }
  }
  return out;
}

// Returns true if the member can read its store from disk. Computing HashKV forces such a read.
bool CanHash(Node& node) {
  return node.server().View().HashKv(0).ok();
}

TEST(RecoveryTest, ShortReadErrorsAtStartupDiscardNoFile) {
  for (const char* part : {"", "/store", "/wal", "/log.", "/member.id"}) {
    SCOPED_TRACE(part);
    Rig rig(1, 3);
    ASSERT_TRUE(rig.AllServeEverything());
    rig.Write(10);
    rig.Kill(0);
    rig.node(0).FailReads(seconds(5), part);
    ASSERT_TRUE(rig.AllServeEverything());
    EXPECT_THAT(DiscardedFiles(rig), IsEmpty());
  }
}

TEST(RecoveryTest, LongReadErrorsOnAllMembersDiscardNoFile) {
  Rig rig(1, 3);
  ASSERT_TRUE(rig.AllServeEverything());
  rig.Write(10);
  for (uint64_t i = 0; i < 3; ++i) {
    rig.node(i).FailReads(seconds(120), "/store");
    ASSERT_FALSE(CanHash(rig.node(i)));
  }
  rig.Run(seconds(120));
  ASSERT_TRUE(rig.AllServeEverything());
  EXPECT_THAT(DiscardedFiles(rig), IsEmpty());
}

TEST(RecoveryTest, MembersThatAllStartDuringLongReadErrorsServeWhenTheErrorsStop) {
  for (const char* part : {"/rows", ".wal"}) {
    SCOPED_TRACE(part);
    Rig rig(1, 3);
    ASSERT_TRUE(rig.AllServeEverything());
    rig.Write(10);
    for (uint64_t i = 0; i < 3; ++i) {
      rig.node(i).Stop();
      rig.node(i).FailReads(seconds(60), part);
    }
    rig.cluster.StartAll();
    rig.Run(seconds(30));
    EXPECT_EQ(rig.cluster.Leader(), -1);
    rig.Run(seconds(45));
    ASSERT_TRUE(rig.AllServeEverything());
    EXPECT_THAT(DiscardedFiles(rig), IsEmpty());
  }
}

TEST(RecoveryTest, AStoreThatStaysUnreadableIsReplacedOnAnyMember) {
  for (uint64_t i = 0; i < 3; ++i) {
    Rig rig(1, 3);
    ASSERT_TRUE(rig.AllServeEverything());
    rig.Write(10);
    rig.node(i).FailReads(std::chrono::hours(1), "/store/rows");
    ASSERT_FALSE(CanHash(rig.node(i)));
    rig.Run(seconds(30));
    ASSERT_TRUE(rig.AllServeEverything());
    EXPECT_TRUE(CanHash(rig.node(i)));
  }
}

TEST(RecoveryTest, AStoreThatIsMarkedAsDivergedIsNotUsedAgain) {
  Rig rig(1, 3);
  ASSERT_TRUE(rig.AllServeEverything());
  rig.Run(seconds(5));
  rig.Kill(0).SetContent("/m0/member/store.faulty",
                         "store another state than the majority's since entries after index 4");
  rig.node(0).ExpectStoreDamage();
  ASSERT_TRUE(rig.AllServeEverything());
  EXPECT_THAT(rig.node(0).store_dir(), HasSubstr("/store-"));
}

TEST(RecoveryTest, AFailedLookupNeitherReusesNorRemovesAStoreDirectory) {
  Disk disk;
  const std::string installed = "/d/member/store-0000000000000007-1";
  for (const std::string& path : {installed + "/member.id", std::string("/d/member/store/rows")}) {
    disk.SetContent(path, "x");
  }
  disk.FailReadsWhile([&](const std::string& path) { return path.starts_with(installed); });
  EXPECT_NE(member::NewStoreDir(disk, "/d/member", Index(7)).value(), installed);
  member::Options options;
  options.data_dir = "/d";
  ASSERT_EQ(member::OpenDataDir(disk, options).status(), Status());
  EXPECT_THAT(disk.FilesBelow(installed), ::testing::SizeIs(1));
}

TEST(RecoveryTest, FirstStartupSurvivesPowerLossAtEveryStep) {
  for (uint64_t seed = 0; seed < 8 * 80; seed += MAINSTAY_SLOW_BUILD ? 7 : 1) {
    SCOPED_TRACE(seed);
    Rig rig(seed, 1);
    rig.node(0).disk().PowerOffAt(1 + seed / 8);
    if (rig.node(0).Start().ok()) {
      rig.Write(20);
    }
    if (rig.node(0).running()) {
      rig.node(0).Kill();
    }
    rig.node(0).disk().PowerOn(Survival::kRandom, rig.random());
    ASSERT_TRUE(rig.AllServeEverything());
  }
}

TEST(RecoveryTest, SpareWalSegmentIsDeletedBeforeAnyWriteOnAFullDisk) {
  Rig rig(1, 1);
  ASSERT_TRUE(rig.AllServeEverything());
  rig.Write(3);
  Disk& disk = rig.Kill(0);
  // Older versions kept their next WAL segment in this file.
  disk.SetContent("/m0/member/wal/next.tmp", std::string(8 << 10, '\0'));
  uint64_t used = 0;
  for (const std::string& path : disk.FilesBelow("/m0")) {
    used += disk.Content(path).size();
  }
  disk.SetCapacity(used);
  // The disk is now full. OpenDataDir() must free space by deleting the preallocated WAL segment,
  // because RocksDB is opened right afterward and needs to write.
  ASSERT_TRUE(member::OpenDataDir(disk, rig.node(0).options()).ok());
  EXPECT_FALSE(disk.Exists("/m0/member/wal/next.tmp"));
  EXPECT_TRUE(rig.AllServeEverything());
}

// Each seed cuts the power of the whole cluster 20 times.
TEST(RecoveryTest, ThreeMembersRecoverFromRepeatedPowerLosses) {
  for (uint64_t seed = 1; seed <= SeedCount(100); ++seed) {
    SCOPED_TRACE(seed);
    Rig rig(seed, 3);
    ASSERT_TRUE(rig.AllServeEverything());
    for (int cut = 0; cut < 20; ++cut) {
      // Each disk loses power during one of its next 12 operations.
      for (uint64_t i = 0; i < 3; ++i) {
        rig.node(i).disk().PowerOffAt(rig.node(i).disk().steps() + 1 + rig.random().Below(12));
      }
      for (uint64_t i = 0; i < 12; ++i) {
        rig.Put(i % 3);
        rig.Run(milliseconds(rig.random().Below(4)));
      }
      for (const std::unique_ptr<Node>& node : rig.cluster.nodes) {
        if (node->running()) {
          node->LosePower(Survival::kRandom);
        }
        node->disk().PowerOn(Survival::kRandom, rig.random());
      }
      for (const std::unique_ptr<Node>& node : rig.cluster.nodes) {
        ASSERT_EQ(node->Start(), Status());
        ASSERT_FALSE(node->server().GetHealth().log_incomplete) << "a torn tail is not corruption";
      }
      ASSERT_TRUE(rig.AllServeEverything());
    }
    EXPECT_GT(rig.acknowledged, 1);
  }
}

}  // namespace
}  // namespace mainstay::sim
