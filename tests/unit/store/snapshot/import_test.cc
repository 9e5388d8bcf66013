// Goal: what an import takes, what it refuses by name, and that an import that was cut off is never
// taken for a store.
// Method: small images written with BoltWriter, loaded into the in-memory backend; hashes are those
//         of etcdutl 3.7.1 or of ReadSnapshotFileHash(), which is held against it elsewhere.
#include "store/snapshot/import.h"

#include <gtest/gtest.h>

#include <map>

#include "base/common/coding.h"
#include "store/mvcc/entries.h"
#include "store/mvcc/store.h"
#include "store/snapshot/bolt_writer.h"
#include "store/snapshot/export.h"
#include "store/snapshot/entry_stream.h"
#include "store/snapshot/snapshot_status.h"
#include "tests/sim/disk.h"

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

  void WriteImage() {
    disk_ = std::make_unique<sim::Disk>();
    ASSERT_TRUE(disk_->MakeDirs("/snap").ok());
    const std::unique_ptr<File> file = disk_->Open(kImportPath, OpenMode::kCreate).value();
    std::string pages;
    BoltWriter writer(&pages);
    for (const auto& [name, pairs] : buckets_) {
      writer.BeginBucket(name);
      for (const auto& [key, value] : pairs) {
        writer.Add(key, value);
      }
      writer.EndBucket();
    }
    const std::string first = BoltWriter::MetaPages(writer.Finish());
    ASSERT_TRUE(file->WriteAt(0, first + pages).ok());
  }
  StatusOr<Imported> Import(const ImportOptions& options = {}) {
    WriteImage();
    to_ = backend::NewMemoryBackend();
    return ImportSnapshotFile(*disk_, kImportPath, *to_, options);
  }
  std::string AsRows() {
    std::string out;
    EntryStreamWriter writer(&out);
    for (const auto& [name, pairs] : buckets_) {
      writer.BeginBucket(name);
      for (const auto& [key, value] : pairs) {
        writer.Add(key, value);
      }
    }
    const uint64_t bytes = writer.Finish();
    EXPECT_EQ(bytes, out.size());
    return out;
  }
  Status ImportRows(std::string_view rows, size_t piece_bytes = 100) {
    to_ = backend::NewMemoryBackend();
    const auto gradual = BeginEntryStreamImport(*to_, {.batch_bytes = 1}).value();
    for (size_t at = 0; at < rows.size(); at += piece_bytes) {
      MS_RETURN_IF_ERROR(gradual->Feed(rows.substr(at, piece_bytes)));
    }
    return gradual->Finish().status();
  }
  std::string Refusal(const ImportOptions& options = {}) {
    const auto imported = Import(options);
    EXPECT_EQ(to_->applied().index, Index(0));
    return imported.ok() ? "" : std::string(Message(imported.status()));
  }
  std::string Row(std::string_view bucket, std::string_view key) {
    std::string value;
    return *to_->Get(nullptr, backend::StateKey(bucket, key), &value) ? value : "none";
  }

  std::map<std::string, std::map<std::string, std::string>> buckets_;
  std::unique_ptr<sim::Disk> disk_;
  std::unique_ptr<backend::MemoryBackend> to_;
};

TEST_F(ImportTest, TheWorkedExampleHasEtcdsHashes) {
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

TEST_F(ImportTest, RowsMayBeCutAnywhere) {
  const std::string rows = AsRows();
  for (size_t piece_bytes = 1; piece_bytes <= rows.size(); piece_bytes += 7) {
    ASSERT_TRUE(ImportRows(rows, piece_bytes).ok());
    EXPECT_EQ(to_->AfterCrash()->applied(), (backend::AppliedPosition{Index(9), Term(2)}));
    EXPECT_EQ(Row("members_removed", "2"), "removed");
    EXPECT_EQ((*mvcc::Store::Open(*to_, {}).value()->View().HashKv(0))->hash, 718558968u);
  }
}

TEST_F(ImportTest, DamagedRowsAreNoStore) {
  const std::string rows = AsRows();
  const auto refused = [&](const std::string& bytes) {
    return !ImportRows(bytes).ok() && to_->applied().index == Index(0);
  };
  EXPECT_TRUE(refused(rows + "x"));
  for (size_t at = 0; at < rows.size(); ++at) {
    EXPECT_TRUE(refused(rows.substr(0, at))) << at;
    for (int bit = 0; bit < 8; ++bit) {
      std::string damaged = rows;
      damaged[at] = static_cast<char>(damaged[at] ^ (1 << bit));
      EXPECT_TRUE(refused(damaged)) << at;
    }
  }
}

TEST_F(ImportTest, RowsOutOfOrderOrTooLongAreRefusedByName) {
  const auto refusal = [&](std::initializer_list<const char*> keys) {
    std::string rows;
    EntryStreamWriter writer(&rows);
    for (const char* key : keys) {
      writer.Add(key, "lease");  // without a key it begins that bucket
    }
    writer.Finish();
    return std::string(Message(ImportRows(rows)));
  };
  EXPECT_EQ(refusal({"a"}), "snapshot: an entry is out of order");
  EXPECT_EQ(refusal({"", "a", "a"}), "snapshot: an entry is out of order");
  EXPECT_EQ(refusal({"", "a", ""}), "snapshot: a bucket is out of order");
  EXPECT_EQ(Message(ImportRows(*Unhex("0100000000000002"))),
            "snapshot: an entry has 33554433 bytes, and the limit is 33554432; raise "
            "--max-request-bytes");
  EXPECT_EQ(Message(ImportRows(*Unhex("0000000000010000"))),
            "snapshot: a bucket's name is longer than 255 bytes");
}

TEST_F(ImportTest, AMarkThatIsGivenCounts) {
  const ImportOptions options{.position = backend::AppliedPosition{Index(77), Term(3)}};
  EXPECT_EQ(Import(options)->position, *options.position);
  EXPECT_EQ(to_->applied(), *options.position);
  buckets_["meta"].erase("consistent_index");
  EXPECT_TRUE(Import(options).ok());
  EXPECT_EQ(Refusal(), "snapshot: the snapshot does not record its Raft index (consistent_index)");
}

TEST_F(ImportTest, MembershipCanBeReplaced) {
  ASSERT_TRUE(Import({.with_membership = false,
                      .entries = {{"members", "5", "five"}, {"meta", "confState", "new"}}})
                  .ok());
  EXPECT_EQ(Row("members", "1"), "none");
  EXPECT_EQ(Row("members", "5"), "five");
  EXPECT_EQ(Row("members_removed", "2"), "none");
  EXPECT_EQ(Row("meta", "confState"), "new");
  EXPECT_EQ(Row("cluster", "clusterVersion"), "3.7.0");
  EXPECT_NE(Row("lease", std::string("\0\0\0\0\0\0\0\x11", 8)), "none");
}

TEST_F(ImportTest, WhatWouldBeLostIsRefusedByName) {
  buckets_["quotas"];
  EXPECT_TRUE(Import().ok());  // nothing in it
  buckets_["quotas"]["a"] = "1";
  EXPECT_EQ(Refusal(),
            "snapshot: bucket \"quotas\" is unknown to this version, and what it holds would be "
            "lost");
}

TEST_F(ImportTest, NewerVersionsAreRefused) {
  buckets_["meta"]["storageVersion"] = "3.8.0";
  EXPECT_EQ(Refusal(), "snapshot: version \"3.8.0\" is not supported");
  buckets_["meta"].erase("storageVersion");
  EXPECT_TRUE(Import().ok());  // etcd 3.5
  buckets_["cluster"]["clusterVersion"] = "4.0.0";
  EXPECT_EQ(Refusal(), "snapshot: the cluster's version \"4.0.0\" is not supported");
}

TEST_F(ImportTest, ForeignRecordsAreRefused) {
  const auto good = buckets_["key"];
  const auto refusal = [&](const std::string& key, const std::string& record) {
    buckets_["key"] = good;
    buckets_["key"][key] = record;
    return Refusal({.batch_bytes = 1});
  };
  EXPECT_EQ(refusal("no revision", "x"), "snapshot: a key of the bucket \"key\" is not a valid revision");
  EXPECT_EQ(refusal(Rev(-1), ""), "snapshot: a key of the bucket \"key\" is not a valid revision");
  EXPECT_EQ(refusal(Rev(5), "\xff"), "snapshot: the key-value at revision 5/0 does not decode");
  EXPECT_EQ(refusal(Rev(5), *Unhex("0a016b1003180320012a0176")),
            "snapshot: the key-value at revision 5/0 has the wrong mod_revision");
  EXPECT_EQ(refusal(Rev(5, 0, true), *Unhex("0a016b1003180520012a0176")),
            "snapshot: the key-value at revision 5/0 has the wrong mod_revision");
  EXPECT_EQ(refusal(Rev(3, 0, true), *Unhex("0a0161")),
            "snapshot: the key-value at revision 3/0 appears twice");
}

TEST_F(ImportTest, AnImportThatWasCutOffIsNoStore) {
  buckets_["meta"]["scheduledCompactRev"] = "short";
  EXPECT_EQ(Refusal({.batch_bytes = 1}),
            "snapshot: entry scheduledCompactRev of bucket \"meta\" is not a valid revision");
  EXPECT_TRUE(to_->NewIterator(nullptr, "r", "s")->Valid());
  // It is not loaded over either.
  buckets_["meta"].erase("scheduledCompactRev");
  WriteImage();
  EXPECT_TRUE(
      absl::IsFailedPrecondition(ImportSnapshotFile(*disk_, kImportPath, *to_, ImportOptions{}).status()));
}

TEST_F(ImportTest, TheDigestIsAskedForAndChecked) {
  EXPECT_EQ(Refusal({.digest = DigestCheck::kRequired}),
            "snapshot missing hash but --skip-hash-check=false");
  const std::string image = disk_->Content(kImportPath);
  disk_->SetContent(kImportPath, image + std::string(32, 'x'));
  const auto load = [&](DigestCheck check) {
    return ImportSnapshotFile(*disk_, kImportPath, *backend::NewMemoryBackend(), {.digest = check})
        .status();
  };
  EXPECT_TRUE(absl::IsDataLoss(load(DigestCheck::kRequired)));
  EXPECT_EQ(Message(load(DigestCheck::kIfPresent)).substr(0, 29), "expected sha256 [120 120 120 ");
  EXPECT_TRUE(load(DigestCheck::kSkip).ok());
}

// The record of a bump has no field at all, not even a key; the revision row says that it is a put.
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
  // k and the record of the bump are left.
  size_t rows = 0;
  for (auto scan = to_->NewIterator(nullptr, "r", "s"); scan->Valid(); scan->Next()) {
    ++rows;
  }
  EXPECT_EQ(rows, 2u);
  // Out again, and the same hash by the other road; once more in, with a second bump.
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

TEST_F(ImportTest, ARevisionWithoutRoomForTheNextOneIsRefused) {
  buckets_["key"][Rev(INT64_MAX, 0, true)] = *Unhex("0a016b");
  EXPECT_EQ(Refusal(), "snapshot: a key of the bucket \"key\" is not a valid revision");
  buckets_["key"].erase(Rev(INT64_MAX, 0, true));
  buckets_["meta"]["scheduledCompactRev"] = Rev(INT64_MAX);
  EXPECT_EQ(Refusal(), "snapshot: entry scheduledCompactRev of bucket \"meta\" is not a valid revision");
}

TEST_F(ImportTest, ABumpOutOfRangeIsRefused) {
  EXPECT_EQ(Refusal({.bump_revision = ~uint64_t{0}}),
            "--bump-revision 18446744073709551615 on revision 4 is out of range");
}

}  // namespace
}  // namespace mainstay::snapshot
