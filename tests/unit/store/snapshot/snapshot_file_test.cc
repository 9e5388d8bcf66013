// Tests that the status and the hash of a snapshot file match those that etcdutl 3.7.1 prints. The
// expected values were obtained by giving the same small snapshot to a real etcdutl and to a
// restored etcd 3.7.1.
#include <gtest/gtest.h>
#include <openssl/sha.h>

#include "base/common/coding.h"
#include "store/snapshot/snapshot_status.h"
#include "tests/sim/disk.h"
#include "tests/support/bolt_database.h"

namespace mainstay::snapshot {
namespace {

constexpr char kSnapshotFilePath[] = "/snap/db";

std::string Revision(uint64_t main, uint64_t sub, bool tombstone = false) {
  std::string out;
  AppendBE64(&out, main);
  out.push_back('_');
  AppendBE64(&out, sub);
  return tombstone ? out + "t" : out;
}

class SnapshotFileTest : public testing::Test {
 protected:
  SnapshotFileTest() {
    buckets_["alarm"];
    buckets_["auth"] = {{"authRevision", std::string("\0\0\0\0\0\0\0\1", 8)}};
    buckets_["authRoles"];
    buckets_["authUsers"];
    buckets_["cluster"] = {{"clusterVersion", "3.7.0"}};
    buckets_["key"] = {{Revision(2, 0), *Unhex("0a03666f6f1002180220012a03626172")},
                       {Revision(3, 0), *Unhex("0a016b1003180320012a01763011")},
                       {Revision(4, 0, true), *Unhex("0a03666f6f")}};
    buckets_["lease"] = {{*Unhex("0000000000000011"), *Unhex("0811103c")}};
    buckets_["members"];
    buckets_["members_removed"];
    buckets_["meta"] = {{"confState", "{\"voters\":[1]}"},
                        {"consistent_index", std::string("\0\0\0\0\0\0\0\x09", 8)},
                        {"storageVersion", "3.7.0"},
                        {"term", std::string("\0\0\0\0\0\0\0\2", 8)}};
  }

  void Write(bool digest, bool valid_digest = true) {
    std::string database = BoltDatabase(buckets_);
    if (digest) {
      std::string sum(SHA256_DIGEST_LENGTH, '\0');
      SHA256(reinterpret_cast<const unsigned char*>(database.data()), database.size(),
             reinterpret_cast<unsigned char*>(sum.data()));
      sum[0] = static_cast<char>(sum[0] ^ (valid_digest ? 0 : 1));
      database += sum;
    }
    disk_.SetContent(kSnapshotFilePath, database);
  }
  uint32_t HashAt(int64_t revision) {
    const auto hash = ReadSnapshotFileHash(disk_, kSnapshotFilePath, revision);
    EXPECT_TRUE(hash.ok()) << hash.status().ToString();
    return hash.ok() ? hash->hash : 0;
  }

  Tree buckets_;
  sim::Disk disk_;
};

TEST_F(SnapshotFileTest, ExampleSnapshotMatchesEtcdutl) {
  Write(true);
  const std::string bytes = disk_.Content(kSnapshotFilePath);
  ASSERT_EQ(bytes.size(), 12320u);
  EXPECT_EQ(Hex(bytes.substr(0x3000)),
            "72ac55ec8d86740cb367c0b43530c9fbcc916f40f6fe257ccf76dbc395ef6d82");
  const auto status = ReadSnapshotFileStatus(disk_, kSnapshotFilePath);
  ASSERT_TRUE(status.ok()) << status.status().ToString();
  EXPECT_EQ(status->hash, 0xf7b22bc9u);
  EXPECT_EQ(status->revision, 4);
  EXPECT_EQ(status->total_keys, 1);
  EXPECT_EQ(status->total_bytes, 12288);
  EXPECT_EQ(status->version, "3.7.0");
  EXPECT_EQ(HashAt(2), 3305255506u);
  EXPECT_EQ(HashAt(3), 1497393236u);
  EXPECT_EQ(HashAt(4), 718558968u);
  EXPECT_EQ(HashAt(0), 718558968u);
  EXPECT_EQ(Message(ReadSnapshotFileHash(disk_, kSnapshotFilePath, 5).status()),
            "mvcc: required revision is a future revision");
}

TEST_F(SnapshotFileTest, HashRespectsTheCompactionRevision) {
  buckets_["meta"]["scheduledCompactRev"] = Revision(3, 0);
  // Hashing at revision 2 must fail, because a compaction at revision 3 is scheduled. That holds
  // even though the file still contains revision 2.
  Write(false);
  EXPECT_EQ(HashAt(0), 1078105330u);
  EXPECT_EQ(Message(ReadSnapshotFileHash(disk_, kSnapshotFilePath, 2).status()),
            "mvcc: required revision has been compacted");
  buckets_["key"].erase(Revision(2, 0));
  buckets_["meta"]["scheduledCompactRev"] = Revision(4, 0);
  buckets_["meta"]["finishedCompactRev"] = Revision(4, 0);
  Write(false);
  EXPECT_EQ(HashAt(0), 2881044257u);
}

TEST_F(SnapshotFileTest, WrongDigestIsRejected) {
  Write(true, false);
  const Status status = ReadSnapshotFileStatus(disk_, kSnapshotFilePath).status();
  EXPECT_TRUE(absl::IsDataLoss(status));
  EXPECT_NE(status.ToString().find("expected sha256 [115 172 85 236 "), std::string::npos)
      << status.ToString();
}

TEST_F(SnapshotFileTest, InvalidRevisionKeyIsRejected) {
  buckets_["key"]["no revision"] = "x";
  Write(false);
  EXPECT_TRUE(absl::IsDataLoss(ReadSnapshotFileStatus(disk_, kSnapshotFilePath).status()));
}

}  // namespace
}  // namespace mainstay::snapshot
