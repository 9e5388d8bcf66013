// Tests automatic store repair. A member whose store is damaged or differs from the majority must
// stop serving clients, keep acknowledging Raft entries, fetch a new store from a peer, and then
// serve again. No store is replaced unless it is damaged or a majority disagrees with it.
//
// The tests run three members on simulated disks (see install_harness.h). They corrupt a store by
// editing its backend entries while the member is stopped.
#include "member/repair/store_repair.h"

#include "base/env/disk_errors.h"
#include "member/datadir/data_dir.h"
#include "proto/mainstay/peer.pb.h"
#include "store/mvcc/entries.h"
#include "tests/support/metric_value.h"
#include "tests/unit/member/install_harness.h"

namespace mainstay::member {
namespace {

using std::chrono::seconds;

class StoreRepairTest : public DiskClusterTest {
 protected:
  void StartAllWithPeerCalls() {
    StartAll();
    for (size_t i = 0; i < nodes_.size(); ++i) {
      net_.responding.insert(Id(i));
    }
    Pass(seconds(5));
  }
  static std::string StoreDir(size_t) { return "/data/member/store"; }

  // Stops member i, calls `change` to edit the member's store on disk, and restarts the member.
  // REQUIRES: the member still uses its original store directory (no repair has replaced it).
  template <class Change>
  void ChangeStore(size_t i, Change change) {
    Stop(*nodes_[i]);
    StatusOr<std::unique_ptr<backend::Backend>> store =
        testing::FileBackend::Open(nodes_[i]->disk, StoreDir(i));
    ASSERT_TRUE(store.ok());
    backend::WriteBatch batch;
    change(**store, batch);
    ASSERT_TRUE((*store)->Write(batch, (*store)->applied()).ok());
    ASSERT_TRUE((*store)->Flush().ok());
    store->reset();
    // Remove the index checkpoint, so that startup builds the key index from the changed entries.
    ASSERT_EQ(nodes_[i]->disk.RemoveTree(StoreDir(i) + kIndexCheckpointFile), Status());
    Start(i);
  }
  // Deletes all revisions of `key` from the store of member i, in a way that the member cannot
  // detect at startup.
  void Lose(size_t i, const std::string& key) {
    ChangeStore(i, [&](backend::Backend& store, backend::WriteBatch& batch) {
      for (const auto it = store.NewIterator(nullptr, "r", "s"); it->Valid(); it->Next()) {
        if (mvcc::DecodeRevisionEntry(it->key(), it->value()).value().user_key == key) {
          batch.Delete(it->key());
        }
      }
      ASSERT_GT(batch.count(), 0u);
    });
  }
  // Adds a malformed entry to the store of member i. This stands in for a flipped bit in RocksDB.
  void Damage(size_t i) {
    ChangeStore(i, [](backend::Backend&, backend::WriteBatch& batch) { batch.Put("r?", "?"); });
  }

  bool Faulty(size_t i) { return !At(i).store_ok(); }
  void ExpectHealthy() {
    for (size_t i = 0; i < nodes_.size(); ++i) {
      EXPECT_TRUE(At(i).store_ok()) << i;
      EXPECT_TRUE(At(i).ready()) << i;
      EXPECT_TRUE(At(i).GetHealth().serving) << i;
    }
    ExpectEqual();
  }
  double Metric(size_t i, const std::string& name) {
    return MetricValue(*nodes_[i]->metrics, name);
  }
  Error Disarm(size_t i) {
    const std::string request =
        AlarmBytes(etcdserverpb::AlarmRequest::DEACTIVATE, 0, etcdserverpb::CORRUPT);
    return Do(i, RequestKind::kAlarm, request).error;
  }
};

TEST_F(StoreRepairTest, IdleMembersStopComparingHashes) {
  StartAllWithPeerCalls();
  for (int i = 0; i < 200; ++i) {
    Put(static_cast<size_t>(i) % 3, "k" + std::to_string(i % 9), std::to_string(i));
  }
  Pass(seconds(5));
  const double before = Metric(0, "mainstay_state_hash_comparisons_total");
  EXPECT_GT(before, 1);
  Pass(seconds(60));
  EXPECT_EQ(Metric(0, "mainstay_state_hash_comparisons_total"), before) << "nothing was applied";
  Put(0, "k", "v");
  Pass(seconds(3));
  EXPECT_GT(Metric(0, "mainstay_state_hash_comparisons_total"), before);
  for (size_t i = 0; i < nodes_.size(); ++i) {
    EXPECT_EQ(Metric(i, "mainstay_state_hash_differences_total"), 0);
  }
  ExpectHealthy();
}

TEST_F(StoreRepairTest, DivergedFollowerRejectsClientsUntilItIsRepaired) {
  StartAllWithPeerCalls();
  const size_t bad = Follower();
  Put(bad, "a", "1");
  Put(bad, "b", "1");
  Lose(bad, "a");
  Pass(seconds(5));
  EXPECT_FALSE(Faulty(bad)) << "no write has touched the lost key yet";
  net_.pause_snapshots = true;
  // This put exposes the divergence. It creates version 1 of "a" on the member that lost the key,
  // but version 2 on the other members.
  Put(*Leader(), "a", "2");
  Pass(seconds(3));
  ASSERT_TRUE(Faulty(bad));
  EXPECT_EQ(Do(bad, RequestKind::kPut, PutBytes("x", "")).error, Error::kStoreFault);
  At(bad).ReadBarrier({nodes_[bad].get(), next_call_});
  EXPECT_EQ(Await(bad, next_call_++).error, Error::kStoreFault);
  EXPECT_FALSE(At(bad).GetHealth().serving);
  EXPECT_EQ(Metric(bad, "mainstay_store_faulty"), 1);

  // Cut off the healthy follower. A write must still commit, because the member with the corrupt
  // store (`bad`) keeps acknowledging Raft entries. Then cut off the leader instead. The healthy
  // follower must win the election, because a member with a corrupt store may vote but not lead.
  const size_t other = 3 - bad - *Leader();
  net_.Cut(Id(other));
  Put(*Leader(), "c", "1");
  net_.Heal();
  Pass(seconds(3));
  const size_t old_leader = *Leader();
  net_.Cut(Id(old_leader));
  Pass(seconds(5));
  ASSERT_EQ(Leader(), other);
  Put(other, "d", "1");
  net_.Heal();
  Pass(seconds(3));
  EXPECT_TRUE(Faulty(bad));

  net_.pause_snapshots = false;
  Pass(seconds(5));
  ExpectHealthy();
  EXPECT_GE(net_.snapshots(), 1);
  EXPECT_EQ(Metric(bad, "mainstay_store_faulty"), 0);
  EXPECT_EQ(Metric(bad, "mainstay_store_replaced_total"), 1);
  EXPECT_TRUE(nodes_[bad]->disk.Exists("/data/member/store")) << "kept for the operator";
  Put(bad, "a", "3");
  Pass(seconds(3));
  ExpectHealthy();
  // The repaired member stays healthy after a restart.
  Restart(bad);
  Pass(seconds(5));
  ExpectHealthy();
  EXPECT_TRUE(nodes_[bad]->disk.Exists("/data/member/store"));
}

// A follower loses a key that is never written again, so no write exposes the loss. The loss must
// be detected at the next compaction, when the members compare hashes of all their keys.
TEST_F(StoreRepairTest, LostKeyIsDetectedAtTheNextCompaction) {
  StartAllWithPeerCalls();
  const size_t bad = Follower();
  Put(bad, "a", "1");
  Put(bad, "b", "1");
  Lose(bad, "a");
  Put(bad, "b", "2");
  Pass(seconds(10));
  EXPECT_FALSE(Faulty(bad));
  const int64_t revision = At(bad).View().revision();
  ASSERT_EQ(Do(bad, RequestKind::kCompaction, CompactBytes(revision)).error, Error::kOk);
  Put(*Leader(), "b", "3");
  Pass(seconds(5));
  EXPECT_EQ(Metric(bad, "mainstay_store_replaced_total"), 1);
  ExpectHealthy();
}

// A member whose store has diverged may have sent wrong events to its watchers. The member must
// cancel those watches with a "compacted" error, which makes the clients list their keys again.
TEST_F(StoreRepairTest, WatchesOnADivergedMemberAreCanceled) {
  StartAllWithPeerCalls();
  const size_t bad = Follower();
  Put(bad, "a", "1");
  Put(bad, "b", "1");
  Lose(bad, "a");
  Pass(seconds(3));
  auto sink = std::make_shared<WatchSink>();
  const std::optional<watch::StreamId> stream = At(bad).hub().OpenStream(sink);
  ASSERT_TRUE(stream.has_value());
  ASSERT_TRUE(At(bad).hub().Create(*stream, {.key = "a"}));
  Run();
  Put(*Leader(), "a", "2");
  Pass(kStep);
  EXPECT_EQ(sink->revisions, std::vector<int64_t>{4})
      << "the event wrongly reports that the key was created";
  EXPECT_FALSE(sink->canceled);
  net_.pause_snapshots = true;
  Pass(seconds(5));
  ASSERT_TRUE(Faulty(bad)) << "the client does not wait for the new store";
  EXPECT_TRUE(sink->canceled);
  EXPECT_EQ(sink->compact_revision, 4);
  At(bad).hub().OnDrained(*stream, sink->unread);
  Pass(seconds(1));
  EXPECT_TRUE(sink->failed);
  At(bad).hub().CloseStream(*stream);
  Run();
}

TEST_F(StoreRepairTest, SnapshotFromADivergedStoreIsAborted) {
  StartAllWithPeerCalls();
  const size_t bad = Follower(1);
  const size_t requester = Follower(2);
  Put(bad, "a", "1");
  Lose(bad, "a");
  Pass(seconds(3));
  net_.pause_snapshots = true;
  StoreRequest request;
  request.set_member_id(Id(requester).value());
  const transport::Call call = CallOf(transport::kStoreRoute, request.SerializeAsString());
  int status = 0;
  nodes_[requester]->links->SendCall(Id(bad), call, seconds(1),
                                     [&](const StatusOr<transport::CallResponse>& response) {
                                       status = response.ok() ? response->status : -1;
                                     });
  Pass(seconds(1));
  ASSERT_EQ(status, 202);
  Put(*Leader(), "a", "2");
  Pass(seconds(3));
  ASSERT_TRUE(Faulty(bad));
  net_.pause_snapshots = false;
  Pass(seconds(5));
  ExpectHealthy();
  EXPECT_EQ(net_.snapshots(), 1) << "only the snapshot that repairs the diverged member completes";
}

TEST_F(StoreRepairTest, DivergedLeaderTransfersLeadershipFirst) {
  StartAllWithPeerCalls();
  const size_t bad = *Leader();
  Put(bad, "a", "1");
  Lose(bad, "a");
  Pass(seconds(5));
  // Make the diverged member the leader again, before the divergence is detected.
  const uint64_t call = next_call_++;
  const size_t leader = *Leader();
  if (leader != bad) {
    At(leader).MoveLeader(Id(bad), {nodes_[leader].get(), call});
    ASSERT_EQ(Await(leader, call).error, Error::kOk);
  }
  const uint64_t term = At(bad).GetStatus().raft_term;
  Put(bad, "a", "2");
  Pass(seconds(10));
  EXPECT_NE(Leader(), bad);
  EXPECT_EQ(At(bad).GetStatus().raft_term, term + 1) << "one election";
  ExpectHealthy();
  EXPECT_EQ(Metric(bad, "mainstay_store_replaced_total"), 1);
}

TEST_F(StoreRepairTest, WithoutAMajorityNoStoreIsReplacedAndTheAlarmIsRaised) {
  StartAllWithPeerCalls();
  const size_t bad = Follower(1);
  const size_t away = Follower(2);
  Put(bad, "a", "1");
  Lose(bad, "a");
  Pass(seconds(3));
  Stop(*nodes_[away]);
  Put(bad, "a", "2");
  Pass(seconds(5));
  EXPECT_TRUE(At(bad).GetStatus().alarms.empty()) << "the third member may return soon";
  Pass(seconds(15));
  const std::vector<AlarmMember> unknown{{MemberId(0), AlarmType::kCorrupt}};
  EXPECT_EQ(At(bad).GetStatus().alarms, unknown);
  EXPECT_FALSE(Faulty(bad) || Faulty(*Leader()));
  // Restart the third member. Its hash agrees with the leader's, so the diverged member is outvoted
  // and must replace its store.
  Start(away);
  Pass(seconds(10));
  EXPECT_EQ(Metric(bad, "mainstay_store_replaced_total"), 1);
  ASSERT_EQ(Disarm(*Leader()), Error::kOk);
  Put(bad, "a", "3");
  Pass(seconds(30));
  EXPECT_TRUE(At(bad).GetStatus().alarms.empty());
  ExpectHealthy();
}

// After an operator has disarmed a CORRUPT alarm, the same hash mismatch must not raise the alarm
// again.
TEST_F(StoreRepairTest, ADisarmedAlarmDoesNotComeBack) {
  StartAllWithPeerCalls();
  const size_t bad = Follower(1);
  const size_t away = Follower(2);
  Put(bad, "a", "1");
  Lose(bad, "a");
  Pass(seconds(3));
  Stop(*nodes_[away]);
  Put(bad, "a", "2");
  Pass(seconds(20));
  ASSERT_EQ(At(bad).GetStatus().alarms.size(), 1u);
  ASSERT_EQ(Disarm(*Leader()), Error::kOk);
  Pass(seconds(60));
  EXPECT_TRUE(At(bad).GetStatus().alarms.empty());
  Start(away);
  Pass(seconds(5));
}

// etcd members do not report a hash of their state. A missing hash must
// not count as a mismatch.
TEST_F(StoreRepairTest, MissingReportsAreNotDifferences) {
  StartAllWithPeerCalls();
  const size_t bad = Follower(1);
  net_.responding = {Id(*Leader())};
  Put(bad, "a", "1");
  for (int i = 0; i < 100; ++i) {
    Put(bad, "b", std::to_string(i));
  }
  Pass(seconds(60));
  for (size_t i = 0; i < nodes_.size(); ++i) {
    EXPECT_EQ(Metric(i, "mainstay_state_hash_differences_total"), 0);
  }
  ExpectHealthy();
}

TEST_F(StoreRepairTest, DamagedStoreIsReplacedAtStartup) {
  StartAllWithPeerCalls();
  const size_t bad = Follower();
  for (int i = 0; i < 50; ++i) {
    Put(bad, "k" + std::to_string(i), "v");
  }
  Pass(seconds(3));
  net_.pause_snapshots = true;
  Damage(bad);
  Pass(seconds(3));
  EXPECT_TRUE(Faulty(bad));
  EXPECT_FALSE(At(bad).ready());
  EXPECT_EQ(At(bad).Members()->members.size(), 3u);
  // Change the cluster while member `bad` still waits for a replacement of its damaged store. First
  // add a learner. Then cut off the healthy follower and put a key, which can commit only if `bad`
  // acknowledges it.
  const size_t leader = *Leader();
  ASSERT_EQ(AddMember(leader, /*is_learner=*/true), Error::kOk);
  net_.Cut(Id(3 - bad - leader));
  Put(leader, "meanwhile", "v");
  net_.Heal();
  // Restart the member before it has received a new store.
  Restart(bad);
  Pass(seconds(3));
  EXPECT_TRUE(Faulty(bad));
  net_.pause_snapshots = false;
  Pass(seconds(10));
  ExpectHealthy();
  EXPECT_EQ(At(bad).Members()->members.size(), 4u);
  Put(bad, "after", "v");
  Pass(seconds(2));
  ExpectHealthy();
  // The repaired member can become the leader again.
  const uint64_t move = next_call_++;
  At(*Leader()).MoveLeader(Id(bad), {nodes_[*Leader()].get(), move});
  Pass(seconds(2));
  EXPECT_EQ(Leader(), bad);
}

// The snapshot has 17 MiB, but the store that is built from it takes far less than 1 MiB.
TEST_F(StoreRepairTest, FaultyStoreIsKeptIfTheCompressedReplacementFits) {
  StartAllWithPeerCalls();
  const size_t bad = Follower();
  for (int i = 0; i < 17; ++i) {
    Put(*Leader(), "large" + std::to_string(i), std::string(1 << 20, 'v'));
  }
  Pass(seconds(3));
  net_.pause_snapshots = true;
  Damage(bad);
  Pass(seconds(3));
  ASSERT_TRUE(Faulty(bad));
  sim::Disk& disk = nodes_[bad]->disk;
  const std::string segment = StoreDir(bad) + "/0000000000000000.z.rec";
  const size_t segment_bytes = disk.Content(segment).size();
  ASSERT_GT(segment_bytes, 0u);
  // Leave 2 MiB free on top of the 96 MiB that CheckFreeSpace() always demands.
  constexpr uint64_t kLargeDiskBytes = 1 << 30;
  disk.SetCapacity(kLargeDiskBytes);
  disk.SetCapacity(kLargeDiskBytes - *disk.FreeBytes("/") + (98 << 20));
  net_.pause_snapshots = false;
  Pass(seconds(10));
  ExpectHealthy();
  EXPECT_EQ(disk.Content(segment).size(), segment_bytes);
}

// A member with a damaged store requests a snapshot from its peers to replace that store. Here two
// snapshots arrive while its apply thread is stalled. The member must install only one of them, and
// must end up healthy.
TEST_F(StoreRepairTest, OnlyOneOfTwoConcurrentStoresIsInstalled) {
  StartAllWithPeerCalls();
  const size_t bad = Follower();
  Put(bad, "a", "1");
  Pass(seconds(3));
  net_.pause_snapshots = true;
  Damage(bad);
  // Wait with snapshot transfers paused. The damaged member keeps requesting a snapshot to replace
  // its store, so several transfers pile up.
  Pass(seconds(7));
  for (const auto& node : nodes_) {
    node->executor.Hang("apply");
  }
  net_.pause_snapshots = false;
  Pass(seconds(1));
  for (const auto& node : nodes_) {
    node->executor.Hang("");
  }
  Pass(seconds(10));
  ExpectHealthy();
}

// A member with a damaged store requests a snapshot to replace that store. Here the leader ignores
// the request, as an etcd leader would. The member must get the snapshot from the other follower
// instead.
TEST_F(StoreRepairTest, FollowerSendsTheStoreIfTheLeaderCannot) {
  StartAllWithPeerCalls();
  const size_t bad = Follower(1);
  const size_t leader = *Leader();
  Put(bad, "a", "1");
  Pass(seconds(3));
  net_.responding.erase(Id(leader));
  Damage(bad);
  Pass(seconds(15));
  EXPECT_EQ(Leader(), leader);
  ExpectHealthy();
  EXPECT_EQ(At(bad).GetStatus().leader, Id(leader));
  EXPECT_EQ(Metric(bad, "mainstay_store_replaced_total"), 1);
}

// Only the damaged member has the last write, so no leader can be elected before the repair.
TEST_F(StoreRepairTest, OlderStoreRepairsTheMemberWithTheLongestLog) {
  StartAllWithPeerCalls();
  const size_t leader = *Leader(), bad = Follower(1), behind = Follower(2);
  Stop(*nodes_[behind]);
  Put(bad, "last", "1");
  Stop(*nodes_[leader]);
  Damage(bad);
  Pass(seconds(5));
  EXPECT_FALSE(nodes_[bad]->disk.Exists("/data/member/store.faulty")) << "no store is in sight";
  Start(behind);
  Pass(seconds(10));
  ASSERT_EQ(Leader(), bad);
  EXPECT_EQ(At(behind).View().revision(), 2);
  Start(leader);
  Pass(seconds(5));
  ExpectHealthy();
}

TEST_F(StoreRepairTest, StoreIsRebuiltFromTheWalIfNoMemberCanSendOne) {
  StartAllWithPeerCalls();
  net_.lacks_store_route = true;
  const size_t bad = Follower();
  Put(bad, "a", "1");
  Lose(bad, "a");
  Put(*Leader(), "a", "2");
  for (const char* purpose : {"to read the whole WAL", "to apply it to an empty store"}) {
    Pass(seconds(8));
    ASSERT_TRUE(IsRestartNeeded(std::exchange(nodes_[bad]->fatal, {}))) << purpose;
    Restart(bad);
  }
  Pass(seconds(5));
  ExpectHealthy();
  EXPECT_TRUE(nodes_[bad]->disk.Exists(StoreDir(bad))) << "kept for the operator";
}

TEST_F(StoreRepairTest, PowerLossAtEveryStepOfAReplacement) {
  uint64_t steps = 1;
  for (uint64_t step = 1; step <= steps; ++step) {
    SCOPED_TRACE(::testing::Message() << "step " << step << " of " << steps);
    nodes_.clear();
    options_.initial_cluster.clear();
    net_.responding.clear();
    SetUp();
    StartAllWithPeerCalls();
    const size_t bad = Follower();
    for (int i = 0; i < 10; ++i) {
      Put(bad, "k" + std::to_string(i), "v");
    }
    Pass(seconds(3));
    sim::Disk& disk = nodes_[bad]->disk;
    Damage(bad);
    const uint64_t first = disk.steps();
    if (step > 1) {
      disk.PowerOffAt(first + step);
    }
    Pass(seconds(5));
    if (step == 1) {
      ASSERT_FALSE(Faulty(bad));
      steps = disk.steps() - first;
      ASSERT_GT(steps, 10u);
    }
    ASSERT_EQ(RestartAfterPowerLoss(bad, sim::Survival::kRandom, step), Status());
    Pass(seconds(5));
    Put(bad, "after", "x");
    Pass(seconds(1));
    ExpectHealthy();
    StopAll();
    if (HasFailure()) {
      return;
    }
  }
}

TEST_F(StoreRepairTest, SingleMemberFailsWithRecoveryAdvice) {
  options_.initial_cluster.resize(1);
  nodes_.resize(1);
  StartAll();
  Put(0, "a", "1");
  Stop(*nodes_[0]);
  {
    auto store = testing::FileBackend::Open(nodes_[0]->disk, StoreDir(0));
    ASSERT_TRUE(store.ok());
    backend::WriteBatch batch;
    batch.Put("r?", "?");
    ASSERT_TRUE((*store)->Write(batch, (*store)->applied()).ok());
    ASSERT_TRUE((*store)->Flush().ok());
  }
  const Status status = TryStart(0);
  EXPECT_TRUE(absl::IsDataLoss(status));
  EXPECT_EQ(
      Message(status),
      "store: an entry has an invalid value log reference; no other member has the data: make "
      "/data/member/store complete and readable again, or restore a snapshot into a new "
      "--data-dir");
  EXPECT_TRUE(nodes_[0]->disk.Exists("/data/member/store"));
}

}  // namespace
}  // namespace mainstay::member
