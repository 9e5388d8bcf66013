// The simulated cluster on which the tests of lineage IDs and of split clusters run.
#pragma once

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "base/common/coding.h"
#include "base/common/log.h"
#include "member/datadir/lineage_file.h"
#include "member/datadir/restore.h"
#include "member/replication/snapshot_file.h"
#include "tests/sim/cluster.h"
#include "tests/support/file_backend.h"

namespace mainstay::sim {

// A cluster of three members that a test can snapshot, restore and restart.
class LineageRig {
 public:
  explicit LineageRig(uint64_t seed) : cluster(seed, Settings()) {}

  Node& node(int i) { return *cluster.nodes[static_cast<size_t>(i)]; }
  bool Chance(double percent) { return cluster.world.Chance(percent); }
  void Run(Span span) { cluster.world.RunFor(span); }
  void RunUpTo(Span span) { Run(cluster.world.Between(Span(0), span)); }
  uint64_t IdOf(int i) { return node(i).server().lineage().id; }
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
  // Writes through member `via`. Returns the revision of the last write, or 0 if any of them fails.
  int64_t Write(int count, int via = 0) {
    int64_t revision = 0;
    for (int i = 0; i < count; ++i) {
      std::string put;
      AppendBytesField(&put, 1, "k" + std::to_string(i));
      std::optional<Response> response;
      cluster.client_network.Write(via, member::RequestKind::kPut, put, std::chrono::seconds(5),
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
    const auto stream = member::OpenSnapshot(node(0).server().PinState());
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
    ASSERT_EQ(member::RestoreMember(disk, open,
                                    {.snapshot = "/backup/db",
                                     .member = node(i).options(),
                                     .skip_hash_check = true,
                                     .bump_revision = bump_revision}),
              Status());
  }
  // Removes member i's lineage ID. The member's data directory then looks as if etcd or an older
  // Mainstay had written it.
  void RemoveLineageFile(int i) {
    ASSERT_EQ(node(i).disk().Remove(node(i).member_dir() + member::kLineageFile), Status());
  }
  void EmptyAndRejoin(int i, bool served_before) {
    member::JoinedCluster joined{node(i).cluster_id(), node(i).id(), {}, served_before};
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
    out.one_lineage = false;
    out.server.wal_segment_bytes = 16 << 10;
    out.server.snapshot_count = 20;
    out.server.snapshot_catchup_entries = 5;
    return out;
  }

  std::string snapshot_;
};

}  // namespace mainstay::sim
