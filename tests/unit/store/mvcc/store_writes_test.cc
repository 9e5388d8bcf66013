// Tests the options and errors of puts and deletes.
#include <gtest/gtest.h>

#include "base/env/disk_errors.h"
#include "tests/unit/store/mvcc/store_fixture.h"

namespace mainstay::mvcc {
namespace {

class StoreWritesTest : public StoreTest {
 protected:
  static std::string ValueOf(const Buffer& kv) {
    Record record;
    EXPECT_TRUE(DecodeRecord(kv.view(), &record));
    return std::string(record.value);
  }
  // Applies and publishes a transaction of `requests`.
  TxnResult Apply(const auto&... requests) {
    TxnRequest txn;
    (txn.success.push_back({requests}), ...);
    ErrorOr<TxnResult> result = store_->Txn(txn, context_);
    Publish();
    return *std::move(result);
  }
};

TEST_F(StoreWritesTest, APutNeedsItsLeaseAndTheKeyWhoseValueOrLeaseItKeeps) {
  Put("deleted", "v");
  Delete("deleted");
  EXPECT_EQ(store_->Put({.key = "k", .lease = LeaseId(99)}, context_).error(),
            Error::kLeaseNotFound);
  for (const char* key : {"missing", "deleted"}) {
    EXPECT_EQ(store_->Put({.key = key, .ignore_value = true}, context_).error(),
              Error::kKeyNotFound);
    EXPECT_EQ(store_->Put({.key = key, .ignore_lease = true}, context_).error(),
              Error::kKeyNotFound);
  }
  EXPECT_TRUE(batch_.empty());
}

TEST_F(StoreWritesTest, APutCanKeepTheValueOrTheLease) {
  Put("k", "1", 17);
  ASSERT_TRUE(store_->Put({.key = "k", .value = "2", .ignore_lease = true}, context_).ok());
  ASSERT_TRUE(store_->Put({.key = "k", .ignore_value = true}, context_).ok());
  EXPECT_EQ(store_->UsageOfLease(LeaseId(17)).keys, 0);
  Publish();
  EXPECT_EQ(Keys({.key = "k"}), "k=2 ");
  Record kept;
  const Buffer kv = *store_->View().Get("k", 3);
  ASSERT_TRUE(DecodeRecord(kv.view(), &kept));
  EXPECT_EQ(kept.lease, LeaseId(17));
}

// CheckTxn() rejects this transaction, but an etcd member may have proposed it.
TEST_F(StoreWritesTest, APutKeepsNothingOfAKeyThatItsTxnHasDeleted) {
  Put("k", "old", 17);
  Apply(DeleteRangeRequest{.key = "a", .range_end = std::string_view("\0", 1)},
        PutRequest{.key = "k",
                   .value = "new",
                   .lease = LeaseId(17),
                   .ignore_value = true,
                   .ignore_lease = true});
  EXPECT_EQ(Keys({.key = "k"}), "k=new ");
  EXPECT_EQ(store_->View().LiveVersion("k")->lease, 17);
}

TEST_F(StoreWritesTest, APutReturnsThePreviousKeyValueOnlyIfAskedAndIfThereIsOne) {
  const auto previous = [&](std::string_view value, bool prev_kv) {
    return store_->Put({.key = "k", .value = value, .prev_kv = prev_kv}, context_)->prev_kv;
  };
  EXPECT_TRUE(previous("1", true).empty());
  EXPECT_EQ(ValueOf(previous("2", true)), "1");
  EXPECT_TRUE(previous("3", false).empty());
  Delete("k");
  EXPECT_TRUE(previous("4", true).empty());
}

TEST_F(StoreWritesTest, ADeleteReturnsThePreviousKeyValuesOnlyIfAsked) {
  for (const char* key : {"a", "b", "c"}) {
    Put(key, key);
  }
  const TxnResult result = Apply(DeleteRangeRequest{.key = "a", .range_end = "c", .prev_kv = true},
                                 DeleteRangeRequest{.key = "c"});
  const auto& asked = std::get<DeleteResult>(result.responses[0].result);
  ASSERT_EQ(asked.prev_kvs.size(), 2u);
  EXPECT_EQ(ValueOf(asked.prev_kvs[0]) + ValueOf(asked.prev_kvs[1]), "ab");
  EXPECT_EQ(result.record_bytes, BytesOf(asked.prev_kvs));
  EXPECT_TRUE(std::get<DeleteResult>(result.responses[1].result).prev_kvs.empty());
}

TEST_F(StoreWritesTest, ALargeDeleteLeavesAllItsPreviousKeyValuesToAnotherThread) {
  options_.txn_read_bytes_max = 100;
  Reopen();
  PutMany(1100);
  const DeleteResult result =
      store_->DeleteRange({.key = "k", .range_end = "l", .prev_kv = true}, context_);
  Publish();
  EXPECT_EQ(result.deleted, 1100);
  EXPECT_TRUE(result.prev_kvs.empty());
  ASSERT_NE(result.deferred, nullptr);
  EXPECT_EQ(result.deferred->Open()->count(), 1100);
}

TEST_F(StoreWritesTest, ATxnBeyondItsReadBudgetDefersOnlyWhatItHasToReturn) {
  options_.txn_read_bytes_max = 1;
  Reopen();
  for (const char* key : {"a", "b", "c"}) {
    Put(key, key);
  }
  const TxnResult result =
      Apply(PutRequest{.key = "a", .prev_kv = true}, PutRequest{.key = "b", .prev_kv = true},
            DeleteRangeRequest{.key = "c"}, DeleteRangeRequest{.key = "missing", .prev_kv = true});
  EXPECT_TRUE(std::get<PutResult>(result.responses[1].result).prev_kv.empty());
  EXPECT_EQ(std::get<DeleteResult>(result.responses[2].result).deferred, nullptr);
  EXPECT_EQ(std::get<DeleteResult>(result.responses[3].result).deferred, nullptr);
}

TEST_F(StoreWritesTest, AComparisonOfARangeFailsWithItsFirstKeyThatDiffers) {
  Put("a", "other");
  Put("b", "v");
  TxnRequest txn;
  txn.compare.push_back(
      {.target = CompareTarget::kValue, .key = "a", .range_end = "c", .value = "v"});
  EXPECT_FALSE(store_->Txn(txn, context_)->succeeded);
}

TEST_F(StoreWritesTest, AFailedReadInvalidatesTheBatchAndTellsDamageFromAnUnreadableDisk) {
  Put("k", "v");
  for (const auto& [error, is_damage] :
       {std::pair(DataLoss("checksum"), true), std::pair(NotFound("record"), true),
        std::pair(Unavailable("disk"), false)}) {
    Reopen();
    meter_.read_failure = error;
    meter_.FailRead(1);
    store_->DeleteRange({.key = "k", .prev_kv = true}, context_);
    EXPECT_EQ(absl::IsDataLoss(batch_.status()), is_damage) << error;
    EXPECT_EQ(IsRestartNeeded(batch_.status()), !is_damage) << error;
    batch_.Clear();
  }
}

TEST_F(StoreWritesTest, TheKeysOfALeaseAreDeletedInOneRevision) {
  Put("a", "", 17);
  Put("b", "", 17);
  for (int call = 0; call < 2; ++call) {
    store_->DeleteLeasedKeys(LeaseId(17), context_);
    EXPECT_EQ(store_->revision(), 4);
  }
}

TEST_F(StoreWritesTest, TheFirstWriteAfterARestartIsInvisibleUntilItIsPublished) {
  Put("a", "1");
  Reopen();
  Stage("b");
  EXPECT_EQ(store_->View().Count({"a", "z"}), 1);
  EXPECT_TRUE(store_->View().Get("b", 2)->empty());
}

TEST_F(StoreWritesTest, AnOldViewListsOnlyTheKeysOfTheLeaseThatItIsAskedFor) {
  // The store cannot tell whether it was lease 1021 or lease 0 that has lost its last key.
  leases_.known.insert(1021);
  Put("a", "", 17);
  Put("b", "", 1021);
  Put("c", "");
  const ReadView view = store_->View();
  Delete("a", "d");
  EXPECT_EQ(view.KeysOfLease(LeaseId(17)), std::vector<std::string>{"a"});
  EXPECT_TRUE(view.KeysOfLease(LeaseId(0)).empty());
}

}  // namespace
}  // namespace mainstay::mvcc
