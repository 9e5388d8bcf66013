// Tests the full scans of the store: its hashes, and the reading of a snapshot.
#include <gtest/gtest.h>

#include "base/common/crc32c.h"
#include "store/mvcc/entries.h"
#include "tests/unit/store/mvcc/heap_growth.h"
#include "tests/unit/store/mvcc/store_fixture.h"

namespace mainstay::mvcc {
namespace {

// The expected hashes come from etcd 3.7.1.
TEST_F(StoreTest, HashesMatchEtcd) {
  EXPECT_EQ(Hash(0), 1084519789u);
  Put("foo", "bar");
  Put("k", "v", 17);
  Delete("foo");
  EXPECT_EQ(Hash(2), 3305255506u);
  EXPECT_EQ(Hash(3), 1497393236u);
  EXPECT_EQ(Hash(4), 718558968u);
  Compact(3);
  // The hash must already ignore the versions that the compaction made obsolete, although their
  // physical deletion happens only later.
  EXPECT_EQ(Hash(4), 1078105330u);
  // HashKvWith(revision, compact_revision) computes the hash as if the store had last been
  // compacted at `compact_revision`. Passing -1 (never compacted) must reproduce the hashes from
  // before the compaction.
  EXPECT_EQ(store_->View().HashKvWith(3, -1)->hash, 1497393236u);
  EXPECT_EQ(store_->View().HashKvWith(4, 3)->hash, 1078105330u);
  EXPECT_EQ(store_->View().HashKvWith(4, -1)->hash, 718558968u);
  EXPECT_EQ(Hash(-1), 1084519789u);  // A negative revision hashes no keys.
  CompactAll(4);
  EXPECT_EQ(Hash(0), 2881044257u);
  Put("z", "z");
  EXPECT_EQ(Hash(5), 2018980031u);
}

// The expected hashes come from etcd 3.7.4.
TEST_F(StoreTest, TheHashOfACompactionThatKeepsOnlyTombstonesMatchesEtcd) {
  Put("a", "1");
  Put("b", "1");
  CompactAll(3);
  Delete("a", "c");
  Put("c", "1");
  EXPECT_EQ(Hash(4), 108040959u);
  EXPECT_EQ(store_->View().HashKvWith(4, 3)->hash, 842926332u);
}

// The expected hash comes from etcd 3.7.4.
TEST_F(StoreTest, TheHashAfterATxnThatDeletesAllKeysAndPutsOneAgainMatchesEtcd) {
  Put("a", "1");
  Put("b", "1");
  CompactAll(3);
  TxnRequest txn;
  txn.success.push_back({DeleteRangeRequest{.key = "a", .range_end = std::string_view("\0", 1)}});
  txn.success.push_back({PutRequest{.key = "a", .value = "2"}});
  ASSERT_TRUE(store_->Txn(txn, context_).ok());
  Publish();
  EXPECT_EQ(Hash(4), 724899759u);
}

TEST_F(StoreTest, ReadingASnapshotEndsAtTheVisitorsFirstError) {
  Put("a", "1");
  Put("b", "1");
  int visits = 0;
  const Status status = store_->View().ForEachRevision([&](std::string_view, std::string_view) {
    return ++visits == 1 ? DataLoss("the disk is full") : Status();
  });
  EXPECT_EQ(Message(status), "the disk is full");
  EXPECT_EQ(visits, 1);
}

class StoreScansTest : public StoreTest {
 protected:
  RevisionSnapshot OpenSnapshot() {
    return RevisionSnapshot::Open(store_->View(), [](std::string_view, size_t) { return Status(); })
        .value();
  }
  // Returns the keys and values of etcd's "key" bucket, one after the other.
  std::string KeyBucket() {
    std::string out;
    const Status read =
        store_->View().ForEachRevision([&](std::string_view key, std::string_view record) {
          out.append(key).append(record);
          return Status();
        });
    EXPECT_TRUE(read.ok());
    return out;
  }
  void PutVersions(std::string_view key, int count) {
    for (int i = 0; i < count; ++i) {
      Stage(key);
    }
    Publish();
  }
};

TEST_F(StoreScansTest, AHashNeedsARevisionThatCanBeRead) {
  Put("k", "1");
  Compact(Put("k", "2"));
  EXPECT_EQ(store_->View().HashKv(2)->error(), Error::kCompacted);
  EXPECT_EQ(store_->View().HashKv(4)->error(), Error::kFutureRev);
  EXPECT_EQ(Hash(-5), Crc32c("key"));
}

// etcd leaves out the compacted version of "a" only if a compaction at 4 would keep some version.
TEST_F(StoreScansTest, AKeyThatTheHashedRevisionCreatesCountsAsKept) {
  CompactAll(Put("a", "1"));
  const size_t first_version = KeyBucket().size();
  Delete("a");
  Put("b", "1");
  EXPECT_EQ(Hash(4), Crc32c("key" + KeyBucket().substr(first_version)));
}

TEST_F(StoreScansTest, AScanSeesTheSameBeforeAndAfterACompactionHasDeletedAnything) {
  // The compacted versions first are fewer than the keys, and then outnumber them.
  for (const int versions : {2, 30}) {
    Reset();
    PutMany(10);
    PutVersions("k1003", versions);
    Delete("k1001");
    const int64_t revision = Delete("k1002");
    Put("k1004", "later");
    Put("new", "");
    Compact(revision);
    const auto scan = [&] { return std::tuple(KeyBucket(), Hash(0)); };
    const auto before = scan();
    FinishCompaction();
    EXPECT_EQ(scan(), before) << versions;
  }
}

TEST_F(StoreScansTest, TheMemoryOfASnapshotDoesNotGrowWithTheCompactedHistory) {
  PutVersions("k", 2000);
  Compact(store_->revision());
  const int64_t before = AllocatedHeapBytes();
  const RevisionSnapshot snapshot = OpenSnapshot();
  EXPECT_LT(AllocatedHeapBytes() - before, 4000);
}

TEST_F(StoreScansTest, TheHashOfAllBucketsLeavesOutOnlyWhatDiffersBetweenMembers) {
  Put("k", "v");
  std::string hashed;
  for (const std::string bucket : {"alarm", "auth", "authRoles", "authUsers", "cluster", "key",
                                   "lease", "members", "members_removed"}) {
    hashed += bucket + (bucket == "key" ? KeyBucket() : "term1");
    backend::PutBucketEntry(batch_, bucket, "term", "1");
  }
  for (const char* key :
       {"confState", "consistent_index", "mainstayPlaces", "storageVersion", "term"}) {
    backend::PutBucketEntry(batch_, "meta", key, "2");
  }
  Publish();
  EXPECT_EQ(store_->View().HashAll().value(), Crc32c(hashed + "metaconfState2"));
}

TEST_F(StoreScansTest, ALongScanUsesTheStoreButPinsNoPartOfTheIndex) {
  Put("k", "");
  int checks = 0;
  const auto check = [&] {
    ++checks;
    Put("k", "");
    EXPECT_EQ(store_->reader_costs().retained_bytes, 0u);
    return Status();
  };
  const WorkControl control([&](size_t) {
    EXPECT_EQ(store_->open_views(), 2);
    return check();
  });
  EXPECT_TRUE(store_->View().HashKv(0, control).ok());
  EXPECT_TRUE(store_->View().HashAll(control).ok());
  EXPECT_TRUE(RevisionSnapshot::Open(store_->View(), [&](std::string_view, size_t) {
                return check();
              }).ok());
  EXPECT_EQ(checks, 1 + 2 + 4);
}

TEST_F(StoreScansTest, AScanReportsEachErrorOfTheBackend) {
  PutMany(2);
  const auto ignore = [](std::string_view, auto) { return Status(); };
  ExpectEachReadErrorIsReported([&] { return store_->View().HashKv(0).status(); });
  ExpectEachReadErrorIsReported([&] { return store_->View().HashAll().status(); });
  ExpectEachReadErrorIsReported([&] { return store_->View().ForEachRevision(ignore); });
  ExpectEachReadErrorIsReported(
      [&] { return RevisionSnapshot::Open(store_->View(), ignore).status(); });
}

TEST_F(StoreScansTest, AChunkOfASnapshotEndsOnceItHasTheRequestedBytes) {
  PutMany(4200);
  const size_t one = store_->View().LiveVersion("k1000")->bytes;
  RevisionSnapshot snapshot = OpenSnapshot();
  for (const auto& [bytes_min, expected] :
       {std::pair(one + 1, 2), std::pair(4100 * one, 4100), std::pair(SIZE_MAX, 98)}) {
    int visits = 0;
    const StatusOr<bool> more = snapshot.Read(bytes_min, [&](std::string_view, std::string_view) {
      ++visits;
      return Status();
    });
    EXPECT_EQ(visits, expected);
    EXPECT_EQ(more.value(), bytes_min != SIZE_MAX);
  }
}

TEST_F(StoreScansTest, AChunkOfEntriesHasAtMost4096Versions) {
  PutMany(4100);
  RevisionSnapshot snapshot = OpenSnapshot();
  std::vector<RevisionSnapshot::StoredVersion> versions;
  uint64_t entry_bytes = 0;
  for (const size_t expected : {4096u, 4u}) {
    EXPECT_EQ(snapshot.ReadEntries(SIZE_MAX, &versions).value(), expected == 4096);
    EXPECT_EQ(versions.size(), expected);
    for (const RevisionSnapshot::StoredVersion& version : versions) {
      entry_bytes += version.entry.size();
    }
  }
  EXPECT_EQ(snapshot.entry_bytes(), entry_bytes);
}

TEST_F(StoreScansTest, ASnapshotSeeksOnlyPastStretchesOf16MiBThatAreCompacted) {
  constexpr size_t kStretchBytes = 16 << 20;
  const std::string filler(kStretchBytes, 'v');
  for (const char* key : {"a", "b"}) {
    const uint64_t end = backend_->records_end() + kStretchBytes;
    PutVersions(key, 20);
    constexpr size_t kOverheadBytes = backend::kRecordHeaderBytes + 14;
    Put(key, std::string_view(filler).substr(0, end - backend_->records_end() - kOverheadBytes));
    ASSERT_EQ(backend_->records_end(), end);
    Put(key, "");
  }
  Compact(Put("c", ""));
  RevisionSnapshot snapshot = OpenSnapshot();
  std::vector<RevisionSnapshot::StoredVersion> versions;
  meter_.reads = 0;
  EXPECT_FALSE(snapshot.ReadEntries(SIZE_MAX, &versions).value());
  EXPECT_EQ(versions.size(), 3u);
  EXPECT_LT(meter_.reads, 10);
  EXPECT_EQ(meter_.seeks, 1) << "it begins after the first stretch";
}

}  // namespace
}  // namespace mainstay::mvcc
