// Tests importing a snapshot in etcd's file format into a backend. The tests cover what is accepted
// and which errors are reported. An interrupted import must never be mistaken for a valid store.
// The expected hashes come from etcdutl 3.7.1.
#include "store/snapshot/import.h"

#include <gtest/gtest.h>

#include <map>

#include "base/common/coding.h"
#include "base/common/crc32c.h"
#include "base/common/newer_etcd.h"
#include "base/common/sha256.h"
#include "store/mvcc/entries.h"
#include "store/mvcc/store.h"
#include "store/snapshot/export.h"
#include "store/snapshot/snapshot_status.h"
#include "tests/sim/disk.h"
#include "tests/support/bolt_database.h"

namespace mainstay::snapshot {
namespace {

constexpr char kImportPath[] = "/snap/db";

std::string Rev(int64_t main, int64_t sub = 0, bool tombstone = false) {
  return mvcc::RevisionKey({main, sub}, tombstone);
}
std::string Be64(uint64_t v) {
  std::string out;
  AppendBE64(&out, v);
  return out;
}

class ImportTest : public testing::Test {
 protected:
  ImportTest() {
    buckets_["cluster"] = {{"clusterVersion", "3.7.0"}};
    buckets_["key"] = {{Rev(2), *Unhex("0a03666f6f1002180220012a03626172")},
                       {Rev(3), *Unhex("0a016b1003180320012a01763011")},
                       {Rev(4, 0, true), *Unhex("0a03666f6f")}};
    buckets_["lease"] = {{*Unhex("0000000000000011"), *Unhex("0811103c")}};
    buckets_["members"] = {{"1", R"({"id":1,"peerURLs":["http://a:1"]})"}};
    buckets_["members_removed"] = {{"2", "removed"}};
    buckets_["meta"] = {{"confState", "{\"voters\":[1]}"},
                        {"consistent_index", Be64(9)},
                        {"storageVersion", "3.7.0"},
                        {"term", Be64(2)}};
  }

  void WriteSnapshotFile() {
    disk_ = std::make_unique<sim::Disk>();
    disk_->SetContent(kImportPath, BoltDatabase(buckets_));
  }
  StatusOr<Imported> Import(const ImportOptions& options = {}) {
    WriteSnapshotFile();
    to_ = backend::NewMemoryBackend();
    return ImportSnapshotFile(*disk_, kImportPath, *to_, options);
  }
  std::string ImportError(const ImportOptions& options = {}) {
    const auto imported = Import(options);
    EXPECT_EQ(to_->applied().index, Index(0));
    return imported.ok() ? "" : std::string(Message(imported.status()));
  }
  std::string ReadEntry(std::string_view bucket, std::string_view key) {
    std::string value;
    return *to_->Get(nullptr, backend::StateKey(bucket, key), &value) ? value : "none";
  }

  Tree buckets_;
  std::unique_ptr<sim::Disk> disk_;
  std::unique_ptr<backend::MemoryBackend> to_;
};

TEST_F(ImportTest, ExampleSnapshotHasEtcdsHashes) {
  const auto imported = Import();
  ASSERT_TRUE(imported.ok()) << imported.status().ToString();
  EXPECT_EQ(imported->position, (backend::AppliedPosition{Index(9), Term(2)}));
  EXPECT_EQ(imported->records, 3u);
  EXPECT_EQ(imported->revision, 4);
  EXPECT_EQ(imported->compact_revision, -1);
  EXPECT_EQ(to_->AfterCrash()->applied(), imported->position);
  const auto store = mvcc::Store::Open(*to_, {});
  ASSERT_TRUE(store.ok()) << store.status().ToString();
  for (const auto& [at, hash] : std::map<int64_t, uint32_t>{
           {2, 3305255506u}, {3, 1497393236u}, {4, 718558968u}, {0, 718558968u}}) {
    EXPECT_EQ((*(*store)->View().HashKv(at))->hash, hash) << at;
  }
}

TEST_F(ImportTest, GivenPositionOverridesTheSnapshots) {
  const ImportOptions options{.position = backend::AppliedPosition{Index(77), Term(3)}};
  EXPECT_EQ(Import(options)->position, *options.position);
  EXPECT_EQ(to_->applied(), *options.position);
  buckets_["meta"].erase("consistent_index");
  EXPECT_TRUE(Import(options).ok());
  EXPECT_EQ(ImportError(),
            "snapshot: the snapshot does not record its Raft index (consistent_index)");
}

TEST_F(ImportTest, MembershipCanBeReplaced) {
  ASSERT_TRUE(Import({.with_membership = false,
                      .entries = {{"members", "5", "five"}, {"meta", "confState", "new"}}})
                  .ok());
  EXPECT_EQ(ReadEntry("members", "1"), "none");
  EXPECT_EQ(ReadEntry("members", "5"), "five");
  EXPECT_EQ(ReadEntry("members_removed", "2"), "none");
  EXPECT_EQ(ReadEntry("meta", "confState"), "new");
  EXPECT_EQ(ReadEntry("cluster", "clusterVersion"), "3.7.0");
  EXPECT_NE(ReadEntry("lease", std::string("\0\0\0\0\0\0\0\x11", 8)), "none");
}

TEST_F(ImportTest, UnknownBucketWithDataIsRejected) {
  buckets_["quotas"];
  EXPECT_TRUE(Import().ok());  // An unknown bucket is accepted while it is empty.
  buckets_["quotas"]["a"] = "1";
  EXPECT_EQ(ImportError(),
            "snapshot: bucket \"quotas\" is unknown to this version, so its data would be lost");
}

TEST_F(ImportTest, NewerVersionsAreRejected) {
  buckets_["meta"]["storageVersion"] = "3.8.0";
  EXPECT_EQ(ImportError(),
            "snapshot: version \"3.8.0\" is not supported; " + std::string(kNewerEtcdAdvice));
  buckets_["meta"].erase("storageVersion");
  EXPECT_TRUE(Import().ok());  // etcd 3.5 writes no storage version.
  buckets_["cluster"]["clusterVersion"] = "4.0.0";
  EXPECT_EQ(ImportError(), "snapshot: the cluster's version \"4.0.0\" is not supported; " +
                               std::string(kNewerEtcdAdvice));
}

TEST_F(ImportTest, MalformedKeyValuesAreRejected) {
  const auto good = buckets_["key"];
  const auto error_for = [&](const std::string& key, const std::string& record) {
    buckets_["key"] = good;
    buckets_["key"][key] = record;
    return ImportError({.batch_bytes = 1});
  };
  EXPECT_EQ(error_for("no revision", "x"),
            "snapshot: a key of the bucket \"key\" is not a valid revision");
  EXPECT_EQ(error_for(Rev(-1), ""),
            "snapshot: a key of the bucket \"key\" is not a valid revision");
  EXPECT_EQ(error_for(Rev(5), "\xff"), "snapshot: the key-value at revision 5/0 does not decode");
  EXPECT_EQ(error_for(Rev(5), *Unhex("0a016b1003180320012a0176")),
            "snapshot: the key-value at revision 5/0 has the wrong mod_revision");
  EXPECT_EQ(error_for(Rev(5, 0, true), *Unhex("0a016b1003180520012a0176")),
            "snapshot: the key-value at revision 5/0 has the wrong mod_revision");
  EXPECT_EQ(error_for(Rev(3, 0, true), *Unhex("0a0161")),
            "snapshot: the key-value at revision 3/0 appears twice");
}

TEST_F(ImportTest, InterruptedImportIsNotAValidStore) {
  buckets_["meta"]["scheduledCompactRev"] = "short";
  EXPECT_EQ(ImportError({.batch_bytes = 1}),
            "snapshot: entry scheduledCompactRev of bucket \"meta\" is not a valid revision");
  EXPECT_TRUE(to_->NewIterator(nullptr, "r", "s")->Valid());
  // The failed import has left some entries in the backend. A second import into that backend must
  // fail, even with a valid snapshot.
  buckets_["meta"].erase("scheduledCompactRev");
  WriteSnapshotFile();
  EXPECT_TRUE(absl::IsFailedPrecondition(
      ImportSnapshotFile(*disk_, kImportPath, *to_, ImportOptions{}).status()));
}

TEST_F(ImportTest, DigestIsCheckedAsConfigured) {
  EXPECT_EQ(ImportError({.digest = DigestCheck::kRequired}),
            "snapshot missing hash but --skip-hash-check=false");
  const std::string database = disk_->Content(kImportPath);
  disk_->SetContent(kImportPath, database + std::string(32, 'x'));
  const auto load = [&](DigestCheck check) {
    return ImportSnapshotFile(*disk_, kImportPath, *backend::NewMemoryBackend(), {.digest = check})
        .status();
  };
  EXPECT_TRUE(absl::IsDataLoss(load(DigestCheck::kRequired)));
  EXPECT_EQ(Message(load(DigestCheck::kIfPresent)).substr(0, 29), "expected sha256 [120 120 120 ");
  EXPECT_TRUE(load(DigestCheck::kSkip).ok());
}

// The digest is known only after the entries have been written. A changed byte can be in a value, in
// the structure of a page, or in padding that the import does not look at.
TEST_F(ImportTest, AChangedByteAnywhereIsReportedAsAWrongDigestAndLeavesNoUsableStore) {
  for (int i = 0; i < 100; ++i) {
    buckets_["authRoles"][std::to_string(i)] = std::string(3000, 'v');
  }
  WriteSnapshotFile();
  const std::string database = disk_->Content(kImportPath);
  ASSERT_GT(database.size(), 2 * ReadAhead::kChunkBytes);
  disk_->SetContent(kImportPath, database + Sha256Of(database));
  ASSERT_TRUE(ImportSnapshotFile(*disk_, kImportPath, *backend::NewMemoryBackend(), {}).ok());
  const size_t size = database.size();
  for (const size_t at : {size_t{16}, size_t{2} * 4096, size / 2 + 500, size - 1, size + 31}) {
    disk_->FlipBit(kImportPath, at, 0);
    to_ = backend::NewMemoryBackend();
    const Status status =
        ImportSnapshotFile(*disk_, kImportPath, *to_, {.batch_bytes = 1}).status();
    EXPECT_TRUE(Message(status).starts_with("expected sha256 ")) << at << ": " << status;
    EXPECT_EQ(to_->applied().index, Index(0)) << at;
    disk_->FlipBit(kImportPath, at, 0);
  }
}

// Members that are restored by different releases compare this checksum.
TEST_F(ImportTest, TheContentChecksumCoversEachBucketKeyAndValueInOrder) {
  std::string content;
  for (const char* bucket : {"cluster", "key", "lease"}) {
    for (const auto& [key, value] : buckets_[bucket]) {
      content += bucket + key + value;
    }
  }
  EXPECT_EQ(Import().value().content_crc, Crc32c(content + "metascheduledCompactRev-1"));
}

// An import with bump_revision writes an empty placeholder key-value at the new revision, and marks
// all earlier revisions as compacted. The resulting store must open, compact and export normally,
// although the placeholder has no key.
TEST_F(ImportTest, ABumpedStoreIsCompactedUpToItsNewRevision) {
  const auto imported = Import({.bump_revision = 1000});
  ASSERT_TRUE(imported.ok()) << imported.status().ToString();
  EXPECT_EQ(imported->snapshot_revision, 4);
  EXPECT_EQ(imported->revision, 1004);
  EXPECT_EQ(imported->compact_revision, 1004);
  StatusOr<std::unique_ptr<mvcc::Store>> opened = mvcc::Store::Open(*to_, {});
  ASSERT_TRUE(opened.ok()) << opened.status().ToString();
  mvcc::Store& store = **opened;
  EXPECT_EQ(store.revision(), 1004);
  EXPECT_EQ((*store.View().ReadHistory(1003, 1004, 1000, 10, false)).error(), Error::kCompacted);
  const auto hash = (*store.View().HashKv(0))->hash;
  while (store.compacting()) {
    backend::WriteBatch batch;
    store.CompactSome(batch);
    ASSERT_TRUE(to_->Write(batch, to_->applied()).ok());
    store.Publish([](std::vector<mvcc::EventBatch>&&) {});
  }
  EXPECT_EQ((*store.View().HashKv(0))->hash, hash);
  // After the compaction, only two entries remain: the key "k", and the placeholder entry that the
  // import wrote to bump the revision.
  size_t entry_count = 0;
  for (auto scan = to_->NewIterator(nullptr, "r", "s"); scan->Valid(); scan->Next()) {
    ++entry_count;
  }
  EXPECT_EQ(entry_count, 2u);
  // Export the store to a snapshot file, which must have the same hash as the store. Then import
  // that file with another revision bump.
  disk_ = std::make_unique<sim::Disk>();
  BucketEntries out;
  out["meta"]["consistent_index"] = Be64(1);
  ASSERT_TRUE(disk_->MakeDirs("/snap").ok());
  ASSERT_TRUE(ExportSnapshotFile(store.View(), out, *disk_, kImportPath).ok());
  EXPECT_EQ(ReadSnapshotFileHash(*disk_, kImportPath, 0)->hash, hash);
  const auto again = backend::NewMemoryBackend();
  const auto second = ImportSnapshotFile(*disk_, kImportPath, *again, {.bump_revision = 6});
  ASSERT_TRUE(second.ok()) << second.status().ToString();
  EXPECT_EQ(second->revision, 1010);
  EXPECT_TRUE(mvcc::Store::Open(*again, {}).ok());
}

TEST_F(ImportTest, LargestRevisionIsRejected) {
  buckets_["key"][Rev(INT64_MAX, 0, true)] = *Unhex("0a016b");
  EXPECT_EQ(ImportError(), "snapshot: a key of the bucket \"key\" is not a valid revision");
  buckets_["key"].erase(Rev(INT64_MAX, 0, true));
  buckets_["meta"]["scheduledCompactRev"] = Rev(INT64_MAX);
  EXPECT_EQ(ImportError(),
            "snapshot: entry scheduledCompactRev of bucket \"meta\" is not a valid revision");
}

TEST_F(ImportTest, BumpOutOfRangeIsRejected) {
  EXPECT_EQ(ImportError({.bump_revision = ~uint64_t{0}}),
            "--bump-revision 18446744073709551615 on revision 4 is out of range");
}

}  // namespace
}  // namespace mainstay::snapshot
