// Tests that restoring a snapshot file creates the members of a new cluster with the old data, and
// that a restore that fails changes nothing. The tests restore a small hand-built snapshot, and
// then start the member with the real WAL and RocksDB.
#include "member/datadir/restore.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "base/common/coding.h"
#include "member/datadir/data_dir.h"
#include "member/datadir/lineage_file.h"
#include "member/server/server.h"
#include "store/membership/member.h"
#include "tests/harness/cpp/stepped_member.h"
#include "tests/sim/disk.h"
#include "tests/support/bolt_database.h"
#include "tests/support/disk_fault.h"
#include "tests/support/file_backend.h"
#include "tests/support/large_wal.h"
#include "tests/support/silent_peers.h"
#include "tests/support/test_dir.h"

namespace mainstay::member {
namespace {

using ::testing::HasSubstr;

class RestoreTest : public ::testing::Test {
 protected:
  void SetUp() override {
    WriteSnapshotFile();
    options_.snapshot = root_ + "/snap.db";
    options_.skip_hash_check = true;
    options_.member.name = "m1";
    options_.member.data_dir = root_ + "/m1";
    options_.member.initial_cluster = {{"m1", {"http://127.0.0.1:23880"}}};
  }

  // Writes a snapshot file that contains a put of "foo" at revision 2, a put of "k" at revision 3,
  // and the deletion of "foo" at revision 4. The snapshot also lists a member named "old", which
  // must not appear in the restored cluster.
  void WriteSnapshotFile() {
    const auto file = files_.Open(root_ + "/snap.db", OpenMode::kCreate);
    ASSERT_TRUE(file.ok());
    const auto revision = [](uint64_t main, bool tombstone = false) {
      std::string key;
      AppendBE64(&key, main);
      key += "_";
      AppendBE64(&key, 0);
      return tombstone ? key + "t" : key;
    };
    snapshot::Tree buckets;
    buckets["key"] = {{revision(2), *Unhex("0a03666f6f1002180220012a03626172")},
                      {revision(3), *Unhex("0a016b1003180320012a0176")},
                      {revision(4, true), *Unhex("0a03666f6f")}};
    buckets["members"]["1"] = R"({"id":1,"peerURLs":["http://a:1"],"name":"old"})";
    buckets["meta"]["confState"] = R"({"voters":[1]})";
    ASSERT_TRUE((*file)->WriteAt(0, snapshot::BoltDatabase(buckets)).ok());
  }
  Status Restore() { return RestoreMember(files_, OpenStore, options_); }
  std::string RestoreError() { return std::string(Message(Restore())); }
  static StatusOr<std::unique_ptr<backend::Backend>> OpenStore(const std::string& dir) {
    return backend::OpenRocks(dir, {});
  }

  void Start() {
    member_.options = options_.member;
    member_.options.initial_cluster.clear();  // The identity comes from the data directory.
    ASSERT_EQ(member_.Start(clock_, files_, peers_), Status());
    for (int i = 0; i < 30; ++i) {
      member_.executor.RunFor(clock_, std::chrono::milliseconds(100));
      member_.pool.Run();
    }
  }
  void Stop() { member_.Stop(); }

  FileSystem& files_ = PosixFileSystem();
  testing::TestDir test_dir_;
  const std::string root_ = test_dir_.path();
  RestoreOptions options_;
  testing::FakeClock clock_;
  SeededRandom random_{1};
  testing::SilentPeers peers_;
  testing::SteppedMember member_{.open_backend = OpenStore};
};

TEST_F(RestoreTest, NoMemberStartsWhileTheSnapshotIsStillFetched) {
  options_.make_snapshot = [this] { return OpenDataDir(files_, options_.member).status(); };
  EXPECT_THAT(RestoreError(),
              HasSubstr("is a snapshot restore that was interrupted or still runs"));
  EXPECT_FALSE(files_.Exists(options_.member.data_dir));
}

TEST_F(RestoreTest, AFailedRestoreKeepsTheWalOfAMemberThatAppearedMeanwhile) {
  options_.member.wal_dir = root_ + "/wal";
  const std::string segment = root_ + "/wal/0000000000000000-0000000000000000.wal";
  options_.make_snapshot = [&] {
    MS_RETURN_IF_ERROR(files_.MakeDirs(root_ + "/m1/member"));
    MS_RETURN_IF_ERROR(files_.MakeDirs(root_ + "/wal"));
    MS_RETURN_IF_ERROR(WriteFileAtomically(files_, segment, "entries"));
    return Unavailable("the download failed");
  };
  EXPECT_EQ(RestoreError(), "the download failed");
  EXPECT_TRUE(files_.Exists(segment));
}

TEST_F(RestoreTest, AnotherMembersWalIsRejectedWithoutLoadingItsEntries) {
  options_.member.wal_dir = root_ + "/wal";
  ASSERT_EQ(testing::WriteLargeWal(files_, options_.member.wal_dir), Status());
  const uint64_t before = testing::PeakMemoryBytes();
  EXPECT_EQ(RestoreError(), "wal-dir \"" + root_ + "/wal\" exists");
  EXPECT_LT(testing::PeakMemoryBytes() - before, testing::kLargeWalBytes / 4);
}

TEST_F(RestoreTest, AFailedRestoreRemovesADirectoryThatWasGivenWithATrailingSlash) {
  options_.member.data_dir += "/";
  options_.make_snapshot = [] { return Unavailable("the download failed"); };
  EXPECT_EQ(RestoreError(), "the download failed");
  EXPECT_FALSE(files_.Exists(root_ + "/m1"));
}

TEST_F(RestoreTest, OneMemberStartsWithTheData) {
  ASSERT_EQ(RestoreError(), "");
  EXPECT_TRUE(files_.Exists(root_ + "/m1/member/snap")) << "etcd would serve an empty store";
  Start();
  EXPECT_TRUE(member_.server->ready());
  // etcdutl derives the same IDs from this URL and cluster token.
  EXPECT_EQ(member_.server->Header().member_id, MemberId(0x581bc0976fc55bb9));
  EXPECT_EQ(member_.server->Header().cluster_id, ClusterId(0x384fcd853a983039));
  ASSERT_EQ(member_.server->Members()->members.size(), 1u);
  EXPECT_EQ(member_.server->View().revision(), 4);
  Stop();
}

TEST_F(RestoreTest, ThreeMembersKnowEachOther) {
  options_.member.initial_cluster = {{"m1", {"http://127.0.0.1:12380"}},
                                     {"m2", {"http://127.0.0.1:22380"}},
                                     {"m3", {"http://127.0.0.1:32380"}}};
  options_.member.name = "m2";
  options_.member.wal_dir = root_ + "/wal";
  ASSERT_EQ(RestoreError(), "");
  Start();
  EXPECT_EQ(member_.server->Header().member_id, MemberId(0x9e737febb6b99eee));
  EXPECT_EQ(member_.server->Header().cluster_id, ClusterId(0x73841b4a9097c907));
  EXPECT_EQ(member_.server->Members()->members.size(), 3u);
  EXPECT_EQ(member_.server->GetStatus().raft_applied_index, 3u)
      << "one entry per member, as etcdutl writes";
  EXPECT_FALSE(member_.server->has_leader()) << "two of three are missing";
  Stop();
}

TEST_F(RestoreTest, BumpedRevisionIsCompactedUpToItself) {
  options_.bump_revision = 1000;
  ASSERT_EQ(RestoreError(), "");
  Start();
  EXPECT_EQ(member_.server->View().revision(), 1004);
  EXPECT_EQ(member_.server->View().compact_revision(), 1004);
  Stop();
}

TEST_F(RestoreTest, TheCompactionAfterABumpIsTimedFromTheStartOfTheMember) {
  options_.bump_revision = 1000;
  ASSERT_EQ(RestoreError(), "");
  Start();
  const std::string metric = "etcd_debugging_mvcc_db_compaction_total_duration_milliseconds";
  EXPECT_THAT(member_.metrics->RenderText(), HasSubstr(metric + "_bucket{le=\"100\"} 1\n"));
  Stop();
}

// etcdutl writes no lineage file.
TEST_F(RestoreTest, ARestoreIsRecognizedWithoutTheLineageFile) {
  ASSERT_EQ(RestoreError(), "");
  ASSERT_EQ(files_.Remove(root_ + "/m1/member" + kLineageFile), Status());
  Start();
  Stop();
  const Lineage lineage = ReadLineage(files_, root_ + "/m1/member").value().value().lineage;
  EXPECT_EQ(lineage.start, LineageStart::kRestored);
  EXPECT_EQ(lineage.first_revision, 4);
}

TEST_F(RestoreTest, ARestoreThatHitsADiskErrorLeavesNoFilesAndCanBeRunAgain) {
  const std::string bytes = ReadWholeFile(files_, options_.snapshot, 1 << 20).value();
  options_.member.wal_segment_bytes = 4096;
  options_.member.wal_dir = "/wal";
  testing::ForEachDiskFault([&](testing::DiskFault& fault) {
    sim::Disk disk;
    disk.SetContent(options_.snapshot, bytes);
    const auto stores = [&](const auto& dir) { return testing::FileBackend::Open(disk, dir); };
    const auto restore = [&] { return RestoreMember(disk, stores, options_); };
    if (!fault.During(disk, restore).ok()) {
      EXPECT_THAT(disk.FilesBelow(""), ::testing::ElementsAre(options_.snapshot));
      ASSERT_EQ(restore(), Status());
    }
    testing::LoseUnsyncedData(disk);
    testing::SteppedMember member{.options = options_.member};
    ASSERT_EQ(member.Open(clock_, disk, peers_), Status());
    EXPECT_EQ(member.server->View().revision(), 4);
  });
}

TEST_F(RestoreTest, DirectoryWithOnlyLostAndFoundCountsAsEmpty) {
  options_.member.wal_dir = root_ + "/wal";
  ASSERT_TRUE(files_.MakeDirs(root_ + "/m1/lost+found").ok());
  ASSERT_TRUE(files_.MakeDirs(root_ + "/wal/lost+found").ok());
  options_.skip_hash_check = false;
  EXPECT_THAT(RestoreError(), HasSubstr("missing hash"));
  EXPECT_THAT(*files_.List(root_ + "/m1"), ::testing::ElementsAre("lost+found"));
  options_.skip_hash_check = true;
  EXPECT_EQ(RestoreError(), "");
}

TEST_F(RestoreTest, AnInterruptedRestoreStartsNoMemberAndCanBeRunAgain) {
  const std::string snapshot_bytes = ReadWholeFile(files_, options_.snapshot, 1 << 20).value();
  options_.member.wal_segment_bytes = 4096;
  for (uint64_t step = 1, done = 0; done < 2; ++step) {
    SCOPED_TRACE(step);
    options_.member.wal_dir = step % 2 == 0 ? "/wal" : "";
    sim::Disk disk;
    disk.SetContent(options_.snapshot, snapshot_bytes);
    const auto open = [&](const std::string& dir) { return testing::FileBackend::Open(disk, dir); };
    disk.PowerOffAt((step + 1) / 2);
    done += RestoreMember(disk, open, options_).ok() ? 1 : 0;
    disk.PowerOn(sim::Survival::kRandom, random_);
    if (const Status start = OpenDataDir(disk, options_.member).status(); !start.ok()) {
      ASSERT_THAT(start.ToString(), HasSubstr("restore that was interrupted"));
      ASSERT_EQ(RestoreMember(disk, open, options_), Status());
    }
    testing::SteppedMember member{.options = options_.member};
    ASSERT_EQ(member.Open(clock_, disk, peers_), Status());
    EXPECT_EQ(member.server->View().revision(), 4);
  }
}

TEST_F(RestoreTest, RestoredMemberWithAnEmptiedStoreFailsToStart) {
  ASSERT_EQ(RestoreError(), "");
  const std::string store = root_ + "/m1/member/store";
  ASSERT_TRUE(files_.RemoveTree(store).ok() && files_.MakeDirs(store).ok());
  member_.options = options_.member;
  EXPECT_THAT(member_.Open(clock_, files_, peers_).ToString(),
              HasSubstr("is at index 0, but has been at 1"));
}

TEST_F(RestoreTest, FailedRestoreReportsTheCauseAndChangesNothing) {
  options_.skip_hash_check = false;
  EXPECT_EQ(RestoreError(), "snapshot missing hash but --skip-hash-check=false");
  EXPECT_FALSE(files_.Exists(root_ + "/m1")) << "no partial directory is left behind";
  options_.skip_hash_check = true;
  options_.member.name = "x";
  EXPECT_EQ(RestoreError(), "couldn't find local name \"x\" in the initial cluster configuration");
  options_.member.name = "m1";
  options_.member.wal_dir = root_;
  EXPECT_EQ(RestoreError(), "wal-dir \"" + root_ + "\" exists");
  options_.member.wal_dir.clear();
  EXPECT_EQ(RestoreError(), "");
  EXPECT_EQ(RestoreError(), "data-dir \"" + root_ + "/m1\" not empty or could not be read");
}

}  // namespace
}  // namespace mainstay::member
