// Tests the steps of a compaction: how much each may do, what it stores, and how it meets errors.
#include <gtest/gtest.h>

#include "store/mvcc/entries.h"
#include "store/mvcc/key_history.h"
#include "tests/unit/store/mvcc/store_fixture.h"

namespace mainstay::mvcc {
namespace {

class StoreCompactionTest : public StoreTest {
 protected:
  StoreCompactionTest() {
    options_.compaction_batch = Store::Options().compaction_batch;
    Reopen();
  }
  // Runs one step, and returns the number of versions that it has deleted.
  int64_t Step() {
    const int64_t before = store_->entries_removed();
    EXPECT_TRUE(store_->CompactSome(batch_));
    Publish();
    return store_->entries_removed() - before;
  }
  // Writes `count` versions of each of `keys`, taking turns.
  void PutVersions(std::initializer_list<std::string_view> keys, int count) {
    for (int i = 0; i < count; ++i) {
      for (const std::string_view key : keys) {
        Stage(key);
      }
    }
    Publish();
  }
  // Writes a version whose origin is in a journal block of its own.
  void PutWithOrigin(std::string_view key) {
    Stage(key);
    store_->RecordOrigin({.user = key});
    Publish();
  }
};

TEST_F(StoreCompactionTest, ACompactionIsRecordedAsInEtcd) {
  const auto meta = [&](std::string_view key) {
    std::string value;
    EXPECT_TRUE(backend_->Get(nullptr, backend::StateKey("meta", key), &value).ok());
    return value;
  };
  const std::string_view revision_two("\0\0\0\0\0\0\0\2_\0\0\0\0\0\0\0\0", 17);
  Compact(Put("k", ""));
  EXPECT_EQ(meta("scheduledCompactRev"), revision_two);
  EXPECT_EQ(meta("finishedCompactRev"), "");
  EXPECT_EQ(Step(), 0);
  EXPECT_EQ(meta("finishedCompactRev"), revision_two);
  EXPECT_EQ(CountEntries('x'), 0) << "it has removed nothing";
  EXPECT_EQ(meter_.open_iterators, 0);
}

TEST_F(StoreCompactionTest, AStepEndsAtTheConfiguredNumberOfVersions) {
  options_.compaction_batch = 3;
  Reopen();
  PutMany(10);
  Compact(PutMany(10));
  EXPECT_EQ(Step(), 3);
}

// A step has 400 units of work. Examining an entry costs one, and deleting it costs four more.
TEST_F(StoreCompactionTest, AStepEndsAfterAFixedAmountOfWork) {
  CompactAll(PutMany(200));
  Compact(PutMany(200));
  EXPECT_EQ(Step(), 80);
}

TEST_F(StoreCompactionTest, AStepEndsOnceItHasListedAMebibyteOfKeys) {
  // A removal has five bytes beside this key.
  PutVersions({std::string((1 << 20) - 5, 'a'), "b"}, 2);
  Compact(store_->revision());
  EXPECT_EQ(Step(), 1);
}

TEST_F(StoreCompactionTest, KeysWithManyVersionsTakeTurnsOfAThousand) {
  PutVersions({"a", "b"}, 1200);
  Compact(store_->revision());
  for (const int64_t removed : {1000, 199, 1000, 199}) {
    EXPECT_EQ(Step(), removed);
  }
  FinishCompaction();
  EXPECT_EQ(CountEntries('r'), 2);
}

TEST_F(StoreCompactionTest, AStepDeletesAtMost16OldRemovalEntries) {
  options_.compaction_batch = 1;
  Reopen();
  PutMany(30);
  Compact(PutMany(30));
  for (int i = 0; i < 20; ++i) {
    ASSERT_TRUE(store_->CompactSome(batch_));
  }
  Publish();
  ASSERT_EQ(CountEntries('x'), 20);
  Step();
  EXPECT_EQ(CountEntries('x'), 20 - 16 + 1);
}

TEST_F(StoreCompactionTest, JournalBlocksAfterTheLastVersionAreDeletedInSteps) {
  JournalWriter journal;
  for (int64_t revision = 2; revision < 252; ++revision) {
    journal.Add({.revision = revision});
    journal.MoveTo(batch_);
  }
  Import(300, {.key = "k", .create_revision = 300, .mod_revision = 300, .version = 1});
  Compact(299);
  for (const int left : {150, 50, 0}) {
    Step();
    EXPECT_EQ(CountEntries('j'), left);
  }
  EXPECT_FALSE(store_->compacting());
}

TEST_F(StoreCompactionTest, TheLeftoverShrinksWithEachTombstoneThatTheNextCompactionDeletes) {
  options_.compaction_batch = 1;
  Reopen();
  PutMany(4);
  TxnRequest txn;
  txn.success.push_back({DeleteRangeRequest{.key = "k1000", .range_end = "k1002"}});
  txn.success.push_back({PutRequest{.key = "k1002"}});
  CompactAll(store_->Txn(txn, context_)->revision);
  const int64_t tombstone = store_->leftover_bytes() / 2;
  Delete("k1002");
  Compact(Put("k1003", ""));
  for (const int64_t left : {1, 0, 0}) {
    Step();
    EXPECT_TRUE(store_->compacting());
    EXPECT_EQ(store_->leftover_bytes(), left * tombstone);
  }
}

TEST_F(StoreCompactionTest, OnlyTombstonesAtTheCompactedRevisionOfAnImportAreItsLeftover) {
  backend::PutBucketEntry(batch_, "meta", "finishedCompactRev", RevisionKey({4, 0}, false));
  Import(3, {.key = "k"}, /*tombstone=*/true);
  EXPECT_EQ(store_->leftover_bytes(), 0);
}

TEST_F(StoreCompactionTest, ACompactionStartsAgainAfterAnyFailedReadAndLosesNoOrigin) {
  for (int nth = 1, has_failed = true; has_failed; ++nth) {
    SCOPED_TRACE(nth);
    Reset();
    for (const char* key : {"a", "b", "a", "c", "b", "d"}) {
      PutWithOrigin(key);
    }
    Compact(store_->revision());
    meter_.FailRead(nth);
    const bool has_worked = store_->CompactSome(batch_);
    has_failed = meter_.Heal();
    EXPECT_EQ(has_worked, !batch_.empty());
    EXPECT_EQ(store_->compacting(), has_failed);
    Publish();
    if (has_failed) {
      Step();
    }
    EXPECT_FALSE(store_->compacting());
    EXPECT_EQ(CountEntries('r'), 4);
    EXPECT_EQ(CountEntries('o'), 3);
    EXPECT_EQ(CountEntries('j'), 1);
  }
}

TEST_F(StoreCompactionTest, ACompactionStartsAgainAfterAFailedReadInTheMiddleOfAKey) {
  Put("a", "");
  PutVersions({"b"}, 1100);
  Compact(store_->revision());
  meter_.FailRead(2);  // This is the first read of the journal.
  EXPECT_EQ(Step(), 1000);
  for (int step = 0; step < 5 && store_->compacting(); ++step) {
    Step();
  }
  EXPECT_FALSE(store_->compacting());
  EXPECT_EQ(CountEntries('r'), 2);
}

TEST_F(StoreCompactionTest, AMalformedEntryInvalidatesTheBatch) {
  Put("k", "");
  batch_.Put(RevisionEntryKey({2, 0}, false), "short");
  Compact(2);
  EXPECT_TRUE(store_->CompactSome(batch_));
  EXPECT_TRUE(absl::IsDataLoss(batch_.status()));
}

TEST_F(StoreCompactionTest, ACompactionDoesNotFinishInABatchThatCannotBeWritten) {
  Compact(Put("k", ""));
  batch_.Invalidate(DataLoss("a lease is malformed"));
  EXPECT_TRUE(store_->CompactSome(batch_)) << "the caller meets the error when it writes";
  EXPECT_TRUE(store_->compacting());
}

}  // namespace
}  // namespace mainstay::mvcc
