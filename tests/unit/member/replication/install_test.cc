// Tests how a follower catches up from a snapshot after the leader has discarded the Raft entries
// that it needs. The follower's watches must neither miss nor repeat events, and the members must
// end up with equal state after any fault, including a power loss at each disk operation. The tests
// run three members on simulated disks (see install_harness.h).
#include <algorithm>
#include <numeric>

#include "base/common/coding.h"
#include "proto/membershippb/membership.pb.h"
#include "tests/unit/member/install_harness.h"

namespace mainstay::member {
namespace {

using std::chrono::seconds;

class InstallTest : public DiskClusterTest {
 protected:
  void Grant(size_t i, int64_t id) {
    ASSERT_EQ(Do(i, RequestKind::kLeaseGrant, GrantBytes(id, 3600)).error, Error::kOk);
  }
  // Disconnects the member `lagging`. Then writes until the other members have discarded the Raft
  // entries that the disconnected member needs.
  void LeaveBehind(size_t lagging, int puts = 100) {
    net_.Cut(Id(lagging));
    Pass(seconds(5));
    const size_t leader = *Leader();
    for (int i = 0; i < puts; ++i) {
      Put(leader, "k" + std::to_string(i % 17), std::string(300, static_cast<char>('a' + i % 26)));
    }
    // Wait for the store's once-a-minute flush, which lets the members truncate their WALs.
    Pass(seconds(65));
  }
  bool Installed(size_t i) { return nodes_[i]->disk.Exists("/data/member/store.current"); }
  ptrdiff_t Stores(size_t i) {
    const std::vector<std::string> names = nodes_[i]->disk.List("/data/member").value();
    return std::count_if(names.begin(), names.end(), [](const std::string& name) {
      return name == "store" || name.starts_with("store-");
    });
  }
  size_t Spooled(size_t i) { return nodes_[i]->disk.List("/data/member/spool").value().size(); }
  // Writes enough entries to trigger another truncation of the Raft log.
  void WriteSome() {
    for (int i = 0; i < 30; ++i) {
      Put(*Leader(), "k" + std::to_string(i), "x");
    }
  }
  void Drain(size_t i, watch::StreamId stream, WatchSink& sink) {
    while (sink.unread > 0) {
      At(i).hub().OnDrained(stream, std::exchange(sink.unread, 0));
      Run();
    }
  }
};

TEST_F(InstallTest, AFollowerThatReturnsWithinTenMinutesNeedsNoSnapshot) {
  options_.snapshot_catchup_entries = kDefaultCatchUpEntries;
  for (const auto& node : nodes_) {
    node->disk.SetCapacity(1 << 30);  // The leader must know that it has spare space.
  }
  StartAll();
  Put(*Leader(), "large", std::string(500'000, 'x'));
  const size_t lagging = Follower();
  for (const int minutes : {8, 10}) {
    LeaveBehind(lagging, /*puts=*/500);  // That is far more than --max-wals allows.
    Pass(std::chrono::minutes(minutes));
    net_.Heal();
    Pass(seconds(10));
    EXPECT_EQ(At(lagging).View().revision(), At(*Leader()).View().revision());
    EXPECT_EQ(Installed(lagging), minutes == 10);
  }
}

TEST_F(InstallTest, LaggingFollowerCatchesUpWithoutMissedOrRepeatedEvents) {
  StartAll();
  const size_t lagging = Follower();
  Grant(*Leader(), 7);
  Grant(*Leader(), 8);
  Put(*Leader(), "a", "1", 7);
  Put(*Leader(), "b", "1", 8);
  auto sink = std::make_shared<WatchSink>();
  const std::optional<watch::StreamId> stream = At(lagging).hub().OpenStream(sink);
  ASSERT_TRUE(stream.has_value());
  ASSERT_TRUE(At(lagging).hub().Create(
      *stream,
      {.key = std::string(1, '\0'), .range_end = std::string(1, '\0'), .start_revision = 2}));
  Run();
  EXPECT_EQ(sink->revisions, (std::vector<int64_t>{2, 3}));
  mvcc::ReadView before = At(lagging).View();

  LeaveBehind(lagging);
  const size_t leader = *Leader();
  Put(leader, "a", "2", 8);
  ASSERT_EQ(Do(leader, RequestKind::kLeaseRevoke, RevokeBytes(7)).error, Error::kOk);
  ASSERT_EQ(Do(leader, RequestKind::kCompaction, CompactBytes(3)).error, Error::kOk);
  EXPECT_EQ(At(lagging).View().revision(), 3);
  EXPECT_EQ(net_.snapshots(), 0);

  net_.Heal();
  Pass(seconds(5));
  EXPECT_EQ(net_.snapshots(), 1);
  EXPECT_TRUE(Installed(lagging));
  Put(lagging, "after", "x");
  Pass(seconds(2));
  Drain(lagging, *stream, *sink);
  const int64_t revision = At(leader).View().revision();
  std::vector<int64_t> all(static_cast<size_t>(revision) - 1);
  std::iota(all.begin(), all.end(), 2);
  EXPECT_EQ(sink->revisions, all);
  EXPECT_FALSE(sink->canceled || sink->failed);
  ExpectEqual();

  // The snapshot has replaced the follower's store, but the read view `before` was opened earlier
  // and must still read the old store. The old store's directory is deleted only after that view is
  // released.
  EXPECT_EQ(before.revision(), 3);
  EXPECT_FALSE((*before.Get("a", 3)).empty());
  EXPECT_TRUE(nodes_[lagging]->disk.Exists("/data/member/store"));
  before = mvcc::ReadView();
  Pass(seconds(3));
  EXPECT_FALSE(nodes_[lagging]->disk.Exists("/data/member/store"));

  At(lagging).hub().CloseStream(*stream);
  Run();
  StopAll();
  StartAll();
  EXPECT_EQ(At(lagging).View().revision(), revision);
  ExpectEqual();
}

// A follower must install snapshots correctly while it is being defragmented. The test starts a
// defragmentation at the beginning of each snapshot transfer.
TEST_F(InstallTest, RepeatedSnapshotsOverlapWithDefragmentation) {
  StartAll();
  const size_t lagging = Follower();
  for (int round = 0; round < 3; ++round) {
    SCOPED_TRACE(round);
    LeaveBehind(lagging);
    const size_t leader = *Leader();
    net_.Heal();
    net_.on_snapshot = [&](MemberId) {
      At(lagging).Defragment({nodes_[lagging].get(), next_call_++});
    };
    if (round == 1) {
      // Let the old leader run briefly, and then force a leader change. The lagging member may then
      // receive snapshots from both leaders.
      for (int i = 0; i < 8; ++i) {
        Run();
        clock_.Advance(kStep);
      }
      net_.Cut(Id(leader));
      Pass(seconds(5));
      ASSERT_NE(*Leader(), leader);
      net_.Heal();
    }
    Pass(seconds(5));
    net_.on_snapshot = nullptr;
    Put(lagging, "r" + std::to_string(round), "x");
    Pass(seconds(2));
    ExpectEqual();
  }
  EXPECT_GE(net_.snapshots(), 3);
  Restart(lagging);
  Pass(seconds(5));
  ExpectEqual();
}

// A snapshot includes the membership changes that the follower has missed.
TEST_F(InstallTest, SnapshotIncludesMembershipChanges) {
  // Turn off the strict reconfiguration check, so that a member can be added while another is down.
  options_.strict_reconfig_check = false;
  StartAll();
  const size_t lagging = Follower();
  net_.Cut(Id(lagging));
  Pass(seconds(5));
  const size_t leader = *Leader();
  ASSERT_EQ(AddMember(leader, /*is_learner=*/true), Error::kOk);
  EXPECT_EQ(At(leader).Members()->members.size(), 4u);
  LeaveBehind(lagging);
  EXPECT_EQ(At(lagging).Members()->members.size(), 3u);
  net_.Heal();
  Pass(seconds(5));
  EXPECT_EQ(net_.snapshots(), 1);
  EXPECT_EQ(At(lagging).Members()->members.size(), 4u);
  EXPECT_EQ(nodes_[lagging]->links->members().members.size(), 4u);
  EXPECT_EQ(At(lagging).PinState().conf_state, At(leader).PinState().conf_state);
  ExpectEqual();
}

// The leader must create a new snapshot for a newly added member instead of reusing an earlier one.
// As in etcd, a member ignores a snapshot whose member list lacks that member.
TEST_F(InstallTest, NewMemberGetsASnapshotThatListsIt) {
  StartAll();
  const size_t lagging = Follower();
  LeaveBehind(lagging);
  net_.Heal();
  Pass(seconds(5));
  ASSERT_EQ(net_.snapshots(), 1);
  const size_t leader = *Leader();
  for (const MemberId voter : At(leader).Members()->Voters()) {
    // Adding a member succeeds only if the voters respond to the leader's health probes.
    net_.responding.insert(voter);
  }
  ASSERT_EQ(AddMember(leader, /*is_learner=*/false), Error::kOk);
  JoinedCluster join{At(leader).Header().cluster_id, MemberId(0), {}};
  for (const auto& [id, member] : At(leader).Members()->members) {
    join.members.push_back({id, member.peer_urls});
    if (member.peer_urls.front() == kAddedUrl) {
      join.self = id;
    }
  }
  options_.join = std::move(join);
  nodes_.push_back(std::make_unique<Node>());
  Start(3);
  Pass(seconds(5));
  // A new member normally becomes ready when it applies the Raft entry that publishes its name and
  // client URLs. Here a snapshot already covers that entry, so the member never applies it. The
  // member must become ready anyway.
  EXPECT_TRUE(At(3).ready());
  EXPECT_EQ(net_.snapshots(), 2);
  ExpectEqual();
}

// While a follower installs a snapshot, the leader keeps the Raft entries after that snapshot, so
// that the follower does not need a second one. The leader keeps them for at most one hour.
TEST_F(InstallTest, LeaderKeepsTheLogForASlowInstallationForAtMostAnHour) {
  StartAll();
  const size_t lagging = Follower();
  for (const auto& [wait, snapshots] :
       {std::pair(std::chrono::minutes(50), 1), std::pair(std::chrono::minutes(61), 3)}) {
    LeaveBehind(lagging);
    net_.pause_snapshots = true;
    net_.Heal();
    Pass(seconds(5));
    for (int i = 0; i < 100; ++i) {
      Put(*Leader(), "later" + std::to_string(i), "x");
    }
    Pass(wait);
    // Make the leader try to truncate its Raft log again. It may drop the entries that the follower
    // needs only if the snapshot transfer has been paused for over an hour.
    for (int i = 0; i < 30; ++i) {
      Put(*Leader(), "latest" + std::to_string(i), "x");
    }
    Pass(seconds(65));
    net_.pause_snapshots = false;
    Pass(seconds(40));
    EXPECT_EQ(net_.snapshots(), snapshots) << wait.count() << " minutes";
    ExpectEqual();
  }
}

TEST_F(InstallTest, TransferThatMakesProgressSurvivesHoursAndCompactions) {
  StartAll();
  const size_t lagging = Follower();
  LeaveBehind(lagging);
  net_.on_chunk = [&](std::string*) { net_.pause_snapshots = true; };
  net_.Heal();
  for (int chunk = 0; chunk < 2; ++chunk) {
    Pass(seconds(2));
    clock_.Advance(std::chrono::minutes(31));
    Pass(seconds(5));
    WriteSome();
    const int64_t revision = At(*Leader()).View().revision();
    ASSERT_EQ(Do(*Leader(), RequestKind::kCompaction, CompactBytes(revision)).error, Error::kOk);
    Pass(seconds(65));
    net_.pause_snapshots = false;
  }
  EXPECT_EQ(net_.snapshots(), 0);
  EXPECT_EQ(Stores(lagging), 2);
  EXPECT_EQ(Spooled(lagging) + Spooled(*Leader()), 0u);
  net_.on_chunk = nullptr;
  Pass(seconds(10));
  EXPECT_EQ(net_.snapshots(), 1);
  ExpectEqual();
}

TEST_F(InstallTest, LeaderKeepsTheLogForAFollowerThatCatchesUpSlowly) {
  StartAll();
  const size_t lagging = Follower();
  LeaveBehind(lagging);
  net_.pause_snapshots = true;
  net_.Heal();
  Pass(seconds(5));
  for (int i = 0; i < 8; ++i) {
    // These values are so large that each put needs a Raft append message of its own.
    Put(*Leader(), "large", std::string(520 << 10, 'x'));
  }
  Pass(seconds(1));
  // Make the follower catch up slowly. Every 20 seconds, let one append message through that
  // continues the follower's log. Drop all other messages with entries for the follower.
  MonoTime next = clock_.Now();
  net_.lose = [&](const raft::Message& message) {
    if (message.to != Id(lagging) || message.entries.empty()) {
      return false;
    }
    const bool early =
        clock_.Now() < next || message.index.value() != At(lagging).GetStatus().raft_index;
    next = early ? next : clock_.Now() + seconds(20);
    return early;
  };
  net_.pause_snapshots = false;
  Pass(seconds(35));
  WriteSome();
  Pass(seconds(65));
  EXPECT_LT(At(lagging).View().revision(), At(*Leader()).View().revision() - 30);
  net_.lose = nullptr;
  Pass(seconds(5));
  EXPECT_EQ(net_.snapshots(), 1);
  ExpectEqual();
}

TEST_F(InstallTest, StalledTransferIsReplacedByTheNewLeadersSnapshot) {
  StartAll();
  const size_t lagging = Follower();
  LeaveBehind(lagging);
  const MemberId old = Id(*Leader());
  net_.on_chunk = [&](std::string*) { net_.silent = old; };
  net_.Heal();
  Pass(seconds(2));
  ASSERT_EQ(Stores(lagging), 2);
  net_.Cut(old);
  Pass(seconds(20));
  EXPECT_TRUE(Installed(lagging));
  net_.on_chunk = nullptr;
  net_.silent = {};
  net_.Heal();
  Pass(seconds(5));
  EXPECT_EQ(net_.snapshots(), 1);
  EXPECT_EQ(Stores(lagging), 1);
  ExpectEqual();
}

TEST_F(InstallTest, TransferIsReplacedIfTheSenderIsSlowButNotIfTheDiskIs) {
  StartAll();
  const size_t to = Follower();
  raft::Message message{
      .type = raft::MessageType::kSnap, .to = Id(to), .from = Id(*Leader()), .term = Term(2)};
  message.snapshot = raft::Snapshot{.meta = {At(to).PinState().conf_state, Index(1000), Term(2)}};
  const auto begin = [&] {
    return nodes_[to]->links->host().OnSnapshot(message, transport::SnapshotFormat::kDatabase);
  };
  const auto sink = begin().value();
  for (const size_t bytes : {100'000u, 1u}) {
    sink->Write({Buffer::Copy(std::string(bytes, 'x'))},
                [](const Status& status) { EXPECT_TRUE(status.ok()); });
    clock_.Advance(seconds(6));
    EXPECT_FALSE(begin().ok());
    nodes_[to]->pool.Run();
    EXPECT_EQ(begin().ok(), bytes == 1);
  }
}

TEST_F(InstallTest, InterruptedTransferLeavesNoFiles) {
  StartAll();
  const size_t lagging = Follower();
  LeaveBehind(lagging);
  net_.on_chunk = [&](std::string*) { net_.pause_snapshots = true; };
  for (const auto snapshot_format :
       {transport::SnapshotFormat::kSegments, transport::SnapshotFormat::kDatabase}) {
    net_.snapshot_format = snapshot_format;
    net_.Heal();
    Pass(seconds(5));
    EXPECT_EQ(Stores(lagging), 2);
    EXPECT_EQ(Spooled(lagging), snapshot_format == transport::SnapshotFormat::kSegments ? 0u : 1u);
    net_.Cut(Id(lagging));
    net_.pause_snapshots = false;
    Run();
    EXPECT_EQ(Stores(lagging), 1);
    EXPECT_EQ(Spooled(lagging), 0u);
  }
}

// The follower must reject a snapshot that would fit on its disk but leave no space for the
// WAL.
TEST_F(InstallTest, SnapshotThatWouldFillTheDiskIsRejected) {
  StartAll();
  const size_t lagging = Follower();
  net_.Cut(Id(lagging));
  for (int i = 0; i < 17; ++i) {
    std::string incompressible(1 << 20, '\0');
    std::ranges::generate(incompressible, [this] { return static_cast<char>(random_.Next64()); });
    Put(*Leader(), "large" + std::to_string(i), incompressible);
  }
  LeaveBehind(lagging);
  nodes_[lagging]->disk.SetCapacity(12 << 20);
  int transfers = 0;
  net_.on_snapshot = [&](MemberId) { ++transfers; };
  net_.Heal();
  for (int step = 0; step < 600 && transfers == 0; ++step) {
    Pass(kStep);
  }
  EXPECT_GE(transfers, 1);
  EXPECT_FALSE(Installed(lagging));
  EXPECT_EQ(Stores(lagging), 1);
  nodes_[lagging]->disk.SetCapacity(200 << 20);
  Pass(seconds(40));
  EXPECT_TRUE(Installed(lagging));
  ExpectEqual();
}

TEST_F(InstallTest, CorruptSnapshotIsRejectedAndTheNextOneInstalled) {
  StartAll();
  const size_t lagging = Follower();
  for (const auto snapshot_format :
       {transport::SnapshotFormat::kSegments, transport::SnapshotFormat::kDatabase}) {
    LeaveBehind(lagging);
    int transfers = 0;
    int chunks = 0;
    net_.snapshot_format = snapshot_format;
    net_.on_snapshot = [&](MemberId) { ++transfers; };
    net_.on_chunk = [&](std::string* chunk) {
      if (++chunks == 1 && snapshot_format == transport::SnapshotFormat::kSegments) {
        chunk->at(100) ^= 1;  // This is in the first segment.
      } else if (chunks == 1) {
        chunk->at(16 + 16) ^= 8;  // Corrupt the root page number in both bbolt meta pages.
        chunk->at(4096 + 16 + 16) ^= 8;
      }
    };
    net_.Heal();
    Pass(seconds(40));
    EXPECT_EQ(transfers, 2);
    EXPECT_EQ(Stores(lagging), 1);
    ExpectEqual();
  }
}

// The leader cannot send this segment as it is, but it has lost no value and must keep serving.
TEST_F(InstallTest, DamagedGarbageOnTheLeaderMakesItSendEtcdsFormat) {
  StartAll();
  const size_t lagging = Follower();
  LeaveBehind(lagging);
  const size_t leader = *Leader();
  ASSERT_EQ(Do(leader, RequestKind::kCompaction, CompactBytes(At(leader).View().revision())).error,
            Error::kOk);
  Pass(seconds(1));
  nodes_[leader]->disk.FlipBit("/data/member/store/0000000000000000.z.rec", 0, 0);
  net_.Heal();
  Pass(seconds(40));
  EXPECT_EQ(net_.formats, (std::vector{transport::SnapshotFormat::kSegments,
                                       transport::SnapshotFormat::kDatabase}));
  EXPECT_TRUE(At(leader).store_ok());
  ExpectEqual();
}

TEST_F(InstallTest, PowerLossAtEveryStepOfAnInstallation) {
  uint64_t steps = 1;
  for (uint64_t step = 1; step <= steps; ++step) {
    for (const sim::Survival survival : {sim::Survival::kNothing, sim::Survival::kRandom}) {
      SCOPED_TRACE(::testing::Message() << "step " << step << " of " << steps);
      nodes_.clear();
      options_.initial_cluster.clear();
      SetUp();
      StartAll();
      const size_t lagging = Follower();
      LeaveBehind(lagging, 60);
      sim::Disk& disk = nodes_[lagging]->disk;
      const uint64_t first = disk.steps();
      net_.Heal();
      if (step == 1) {
        Pass(seconds(2));
        ASSERT_TRUE(Installed(lagging));
        steps = disk.steps() - first;
        ASSERT_GT(steps, 20u);
      } else {
        disk.PowerOffAt(first + step);
        Pass(seconds(2));
      }
      ASSERT_EQ(RestartAfterPowerLoss(lagging, survival, step), Status());
      Pass(seconds(5));
      Put(lagging, "after", "x");
      Pass(seconds(1));
      ExpectEqual();
      StopAll();
      if (HasFailure()) {
        return;
      }
    }
  }
}

TEST_F(InstallTest, MetricsFollowTheSnapshot) {
  StartAll();
  const size_t lagging = Follower();
  net_.Cut(Id(lagging));
  membershippb::DowngradeInfoSetRequest downgrade;
  downgrade.set_enabled(true);
  downgrade.set_ver("3.6.0");
  ASSERT_EQ(Do(*Leader(), RequestKind::kDowngradeInfoSet, downgrade.SerializeAsString()).error,
            Error::kOk);
  membershippb::ClusterVersionSetRequest version;
  version.set_ver("3.6.0");
  ASSERT_EQ(Do(*Leader(), RequestKind::kClusterVersionSet, version.SerializeAsString()).error,
            Error::kOk);
  LeaveBehind(lagging);
  net_.Heal();
  Pass(seconds(5));
  ASSERT_TRUE(Installed(lagging));
  const std::string text = nodes_[lagging]->metrics->RenderText();
  EXPECT_NE(text.find("etcd_cluster_version{cluster_version=\"3.6\"} 1"), std::string::npos);
  EXPECT_EQ(text.find("etcd_cluster_version{cluster_version=\"3.7\"} 1"), std::string::npos);
  EXPECT_NE(text.find("etcd_network_known_peers{Local=\"" + HexId(Id(lagging).value()) +
                      "\",Remote=\"" + HexId(Id(*Leader()).value()) + "\"} 1"),
            std::string::npos);
}

}  // namespace
}  // namespace mainstay::member
