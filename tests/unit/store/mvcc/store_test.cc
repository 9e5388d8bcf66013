// Tests the basics of the MVCC store on the in-memory backend: revisions, ranges, transactions,
// leases and compaction. The other store_*_test.cc files each cover one further topic.
#include "store/mvcc/store.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "base/common/coding.h"
#include "store/mvcc/entries.h"
#include "store/mvcc/txn_work.h"
#include "tests/unit/store/mvcc/store_fixture.h"

namespace mainstay::mvcc {
namespace {

TEST_F(StoreTest, FirstWriteIsRevisionTwo) {
  EXPECT_EQ(store_->View().revision(), 1);
  EXPECT_EQ(Put("foo", "bar"), 2);
  EXPECT_EQ(store_->View().revision(), 2);
}

TEST_F(StoreTest, KeyValueEncodingMatchesEtcd) {
  Put("foo", "bar");
  EXPECT_EQ(Hex(store_->View().Get("foo", 2)->view()),
            "0a03666f6f100218022001"
            "2a03626172");
}

TEST_F(StoreTest, UsageFollowsPutsDeletesCompactionsAndRestarts) {
  const auto usage = [&](std::string_view prefix) { return store_->View().UsageOfPrefix(prefix); };
  Put("a/1", "12345");
  Put("b/1", "12345");
  const int64_t one = usage("a/").live_bytes;
  EXPECT_EQ(usage(""), (Usage{2, store_->logical_bytes(), 0, 6}));
  Put("a/1", "12345");
  Put("a/1", "12345");
  EXPECT_EQ(usage("a/"), (Usage{1, one, 2 * one, 3}));
  Delete("b/1");
  EXPECT_EQ(usage("b/"), (Usage{0, 0, store_->logical_bytes() - 3 * one}));
  EXPECT_EQ(store_->View().KeyAtByteOffset(3 * one - 1), "a/1");
  EXPECT_EQ(store_->View().KeyAtByteOffset(3 * one), "b/1");
  EXPECT_EQ(store_->View().KeyAtByteOffset(store_->logical_bytes()), std::nullopt);
  Reopen();
  EXPECT_EQ(usage("a/"), (Usage{1, one, 2 * one, 3}));
  CompactAll(Put("c", ""));
  EXPECT_EQ(usage("a/"), (Usage{1, one, 0, 3}));
  EXPECT_EQ(usage("b/"), Usage());
  EXPECT_EQ(store_->View().FirstKeyFrom("b"), "c");
}

TEST_F(StoreTest, PutAfterDeleteRestartsTheVersion) {
  Put("a", "1");
  Put("a", "2");
  EXPECT_EQ(Delete("a"), 4);
  EXPECT_EQ(Delete("a"), 4);  // Deleting nothing creates no revision.
  EXPECT_EQ(Put("a", "3"), 5);
  Record r;
  const Buffer now = *store_->View().Get("a", 5);
  ASSERT_TRUE(DecodeRecord(now.view(), &r));
  EXPECT_EQ(r.create_revision, 5);
  EXPECT_EQ(r.version, 1);
  EXPECT_EQ(Keys({.key = "a", .revision = 3}), "a=2 ");
  EXPECT_EQ(Keys({.key = "a", .revision = 4}), "");
}

TEST_F(StoreTest, RangesAreHalfOpen) {
  for (const std::string_view key : {"a", "a\xff", "b", "\xff", "\xff\xff"}) {
    Put(key, "");
  }
  const std::string_view zero("\0", 1);
  EXPECT_EQ(Keys({.key = "a\xff", .range_end = "b"}), "a\xff= ");
  EXPECT_EQ(Keys({.key = "\xff", .range_end = zero}), "\xff= \xff\xff= ");
  EXPECT_EQ(Keys({.key = "b", .range_end = "a"}), "");
  EXPECT_EQ(Keys({.key = "a", .range_end = "a"}), "");
  EXPECT_EQ(store_->View().Count({zero, zero}), 5);
  EXPECT_EQ(store_->View().Count({"a", "b"}), 2);
  EXPECT_EQ(store_->View().Count({"b", "a"}), 0);
}

TEST_F(StoreTest, CountIgnoresFiltersAndLimit) {
  Put("/k1", "");
  const int64_t second = Put("/k2", "");
  const RangeRequest request{.key = "/k", .range_end = "/l", .min_mod_revision = second};
  const auto out = store_->View().Range(request);
  EXPECT_EQ((*out)->count, 2);
  EXPECT_EQ((*out)->kvs.size(), 1u);
}

TEST_F(StoreTest, TxnEvaluatesOnThePreState) {
  TxnRequest nested_request;
  nested_request.compare.push_back({.target = CompareTarget::kVersion, .key = "a"});
  nested_request.success.push_back({PutRequest{.key = "b", .value = "pre"}});
  nested_request.failure.push_back({PutRequest{.key = "b", .value = "post"}});
  TxnRequest txn;
  txn.success.push_back({PutRequest{.key = "a", .value = "1"}});
  txn.success.push_back({std::make_unique<TxnRequest>(std::move(nested_request))});
  txn.success.push_back({RangeRequest{.key = "b"}});
  const auto out = store_->Txn(txn, context_);
  ASSERT_TRUE(out.ok());
  Publish();
  EXPECT_EQ(out->revision, 2);
  EXPECT_EQ(Keys({.key = "b"}), "b=pre ");
  ASSERT_EQ(events_.size(), 1u);
  EXPECT_EQ(events_[0].events.size(), 2u);
}

TEST_F(StoreTest, FailedTxnChangesNothing) {
  Put("k", "v");
  for (const int64_t revision : {int64_t{100}, int64_t{1} << 40}) {
    TxnRequest txn;
    txn.success.push_back({PutRequest{.key = "m", .value = "x"}});
    txn.success.push_back({RangeRequest{.key = "k", .revision = revision}});
    EXPECT_EQ(store_->Txn(txn, context_).error(), Error::kFutureRev);
  }
  TxnRequest txn;
  txn.success.push_back({PutRequest{.key = "m", .value = "x"}});
  txn.success.push_back({PutRequest{.key = "n", .value = "x", .lease = LeaseId(99)}});
  EXPECT_EQ(store_->Txn(txn, context_).error(), Error::kLeaseNotFound);
  Publish();
  EXPECT_EQ(store_->View().revision(), 2);
  EXPECT_EQ(Keys({.key = "m"}), "");
}

TEST_F(StoreTest, RevisionStaysAfterCompactingTombstonesAndRestart) {
  for (int i = 0; i < 300; ++i) {
    Put("key" + std::to_string(i), "v");
  }
  int64_t last = 0;
  for (int i = 296; i < 300; ++i) {
    last = Delete("key" + std::to_string(i));
  }
  Compact(last);
  store_->CompactSome(batch_);
  Publish();  // The compaction is only partly done.
  Reopen();
  EXPECT_EQ(store_->revision(), last);
  EXPECT_TRUE(store_->compacting());
  while (store_->compacting()) {
    ASSERT_TRUE(store_->CompactSome(batch_));
    Publish();
  }
  Reopen();
  EXPECT_EQ(store_->revision(), last);
  EXPECT_EQ(Put("next", "v"), last + 1);
  EXPECT_EQ(store_->View().Count({"key", "kez"}), 296);
}

TEST_F(StoreTest, CompactionKeepsATombstoneAtTheCompactedRevision) {
  Put("k", "1");
  Put("k", "2");
  Put("k", "3");
  const int64_t removed = Delete("k");
  const int64_t again = Put("k", "4");
  CompactAll(removed);
  const auto history = store_->View().ReadHistory(removed, again, 1 << 20, 1000, false);
  ASSERT_TRUE(history.ok() && history->ok());
  ASSERT_EQ((*history)->batches.size(), 2u);
  EXPECT_EQ((*history)->batches[0].events[0].type, Event::Type::kDelete);
  EXPECT_EQ((*history)->batches[1].events[0].type, Event::Type::kPut);
  EXPECT_EQ(store_->View().ReadHistory(removed - 1, again, 1 << 20, 1000, false)->error(),
            Error::kCompacted);
  EXPECT_EQ(store_->View().CheckRevision(removed), Error::kOk);
  EXPECT_EQ(store_->View().CheckRevision(removed - 1), Error::kCompacted);
  EXPECT_EQ(store_->Compact(removed, batch_), Error::kCompacted);
  EXPECT_EQ(store_->Compact(again + 1, batch_), Error::kFutureRev);
}

TEST_F(StoreTest, AViewOutlivesCompaction) {
  for (int i = 0; i < 20; ++i) {
    Put("k", std::to_string(i));
  }
  const ReadView old = store_->View();
  Compact(21);
  // CompactSome(), which physically deletes compacted revisions, must do nothing yet. The read view
  // `old` was opened before the compaction and can still read those revisions.
  EXPECT_FALSE(store_->CompactSome(batch_));
  Record r;
  const Buffer bytes = *old.Get("k", 5);
  ASSERT_TRUE(DecodeRecord(bytes.view(), &r));
  EXPECT_EQ(r.value, "3");
}

TEST_F(StoreTest, ExchangeShowsTheNewContentAndKeepsOldViews) {
  Put("a", "old");
  const auto other_backend = backend::NewMemoryBackend();
  auto other = Store::Open(*other_backend, {}).value();
  backend::WriteBatch batch;
  WriteContext context{batch, leases_};
  for (const char* value : {"1", "2", "3"}) {
    ASSERT_TRUE(other->Put({.key = "a", .value = value}, context).ok());
  }
  ASSERT_TRUE(other_backend->Write(batch, {Index(9), Term(2)}).ok());
  other->Publish(nullptr);

  std::optional<ReadView> before = store_->View();
  std::unique_ptr<Store> old = store_->Exchange(std::move(other), [&](int64_t revision) {
    EXPECT_EQ(revision, 4);
    EXPECT_EQ(store_->View().revision(), 2)
        << "the callback runs before the new content is visible";
  });
  EXPECT_EQ(store_->revision(), 4);
  EXPECT_EQ(store_->View().revision(), 4);
  Record record;
  const Buffer encoded = before->Get("a", 2).value();
  ASSERT_TRUE(DecodeRecord(encoded.view(), &record));
  EXPECT_EQ(record.value, "old");
  EXPECT_EQ(old->open_views(), 2);
  before.reset();
  EXPECT_EQ(old->open_views(), 1)
      << "only the old store's own view is left, so it may be destroyed";
  old.reset();
  // Exchange() has switched the store to the new backend, which is at revision 4. The next write
  // must go to that backend and get revision 5.
  batch.Clear();
  ASSERT_TRUE(store_->Put({.key = "b", .value = "x"}, context).ok());
  ASSERT_TRUE(other_backend->Write(batch, {Index(10), Term(2)}).ok());
  store_->Publish(nullptr);
  EXPECT_EQ(store_->View().revision(), 5);
  EXPECT_EQ(store_->View().Count({"", std::string_view("\0", 1)}), 2);
  store_ = nullptr;  // The store must be destroyed before other_backend.
}

TEST_F(StoreTest, ALeaseHasTheKeysWhoseNewestVersionNamesIt) {
  for (const char* key : {"d", "c", "bb", "a", "a"}) {
    Put(key, "", 17);
  }
  Put("c", "");
  CompactAll(Delete("d"));
  for (int start = 0; start < 2; ++start, Reopen()) {
    EXPECT_EQ(store_->KeysOfLease(LeaseId(17)), (std::vector<std::string>{"a", "bb"}));
    EXPECT_EQ(store_->KeysOfLease(LeaseId(17), "", 1), std::vector<std::string>{"a"});
    EXPECT_EQ(store_->KeysOfLease(LeaseId(17), "b"), std::vector<std::string>{"bb"});
    EXPECT_EQ(store_->UsageOfLease(LeaseId(17)).key_bytes, 3);
  }
}

TEST_F(StoreTest, AViewListsTheKeysThatALeaseHadAtItsRevision) {
  using ::testing::ElementsAre;
  const LeaseId lease(17);
  Put("a", "", 17);
  Put("b", "");
  Put("c", "", 17);
  const ReadView view = store_->View();
  Put("b", "", 17);
  EXPECT_THAT(view.KeysOfLease(lease), ElementsAre("a", "c"));
  Delete("a", "d");
  EXPECT_THAT(view.KeysOfLease(lease), ElementsAre("a", "c"));
  EXPECT_THAT(view.KeysOfLease(lease, "", 1), ElementsAre("a"));
  EXPECT_THAT(view.KeysOfLease(lease, "b"), ElementsAre("c"));
  EXPECT_THAT(store_->View().KeysOfLease(lease), ElementsAre());
}

// etcd's index takes 16 bytes for each revision of a key.
TEST_F(StoreTest, AnOldVersionTakesLessMemoryThanInEtcd) {
  constexpr int kKeys = 50, kVersions = 10'000;
  for (int i = 0; i < kVersions; ++i) {
    Put("key" + std::to_string(i % kKeys), std::string(100, 'v'), 17);
  }
  EXPECT_LT(store_->View().index_size().history_memory_bytes, 16 * (kVersions - kKeys));
  store_->CheckInvariants();
  CompactAll(store_->revision());
  EXPECT_EQ(store_->View().index_size().history_memory_bytes, 0);
}

TEST_F(StoreTest, AKeyWithManyVersionsIsCompactedInSteps) {
  for (int i = 0; i < 3500; ++i) {
    Put("hot", "");
  }
  Delete("hot");
  Compact(Put("other", ""));
  for (int step = 0; store_->compacting(); ++step) {
    store_->CompactSome(batch_);
    EXPECT_LT(batch_.count(), 2100U);
    Publish();
    if (step == 1) {
      Reopen();
    }
    EXPECT_EQ(Keys({.key = "hot"}), "");
  }
  Reopen();
  EXPECT_EQ(store_->View().UsageOfPrefix("hot"), Usage());
}

TEST_F(StoreTest, ARunningReadCannotKeepUnlimitedIndexMemoryAlive) {
  options_.sort_bytes_max = 16 << 20;
  Reopen();
  const ReadView running = store_->View();
  for (int i = 0; i < 20; ++i) {
    Put(std::string(1 << 20, 'k'), "");
  }
  EXPECT_TRUE(absl::IsResourceExhausted(running.Range({.key = "a"}).status()));
  EXPECT_TRUE(store_->View().Hold().Resume()->Range({.key = "a"}).ok());
}

TEST_F(StoreTest, ALongScanPaysFirstAndCanBeCanceled) {
  options_.sort_bytes_max = 64 << 10;
  Reopen();
  for (int i = 0; i < 20'000; ++i) {
    Put("k" + std::to_string(i), "");
  }
  const RangeRequest plain{.key = "k", .range_end = "l"};
  const RangeRequest sorted{
      .key = "k", .range_end = "l", .limit = 1, .sort_target = SortTarget::kMod};
  EXPECT_TRUE(absl::IsResourceExhausted(store_->View().OpenRange(sorted).status()));
  for (const RangeRequest& request : {plain, sorted}) {
    int checks = 0;
    const WorkControl control = WorkControl::While([&checks] { return ++checks < 3; });
    EXPECT_TRUE(absl::IsCancelled(store_->View().OpenRange(request, control).status()));
  }
}

TEST_F(StoreTest, LogicalSizeIsExactAcrossRestart) {
  for (int i = 0; i < 50; ++i) {
    Put("key" + std::to_string(i % 7), std::string(static_cast<size_t>(i), 'x'));
  }
  Delete("key3");
  CompactAll(30);
  const int64_t size = store_->logical_bytes();
  Reopen();
  EXPECT_EQ(store_->logical_bytes(), size);
}

TEST_F(StoreTest, ACompactionStepHandlesOnlyOneHugeKey) {
  for (const char letter : std::string("abcabc")) {
    Put(std::string(1 << 20, letter), "");
  }
  Compact(store_->revision());
  ASSERT_TRUE(store_->CompactSome(batch_));
  EXPECT_EQ(store_->entries_removed(), 1);
  Publish();
}

TEST_F(StoreTest, RangesFindTheLiveKeysBetweenLongRunsOfDeletedKeys) {
  for (int i = 1000; i < 4000; ++i) {
    Put(std::to_string(i), "");
  }
  Delete("1000", "1500");
  Delete("1501", "3500");
  Delete("3502", "4000");
  EXPECT_EQ(Keys({.key = "0", .range_end = "9", .min_mod_revision = 1}), "1500= 3500= 3501= ");
  Delete("1200", "3501");
  EXPECT_EQ(Keys({.key = "0", .range_end = "9"}), "3501= ");
}

// ---- The work of a transaction

TEST_F(StoreTest, OnlyARangeThatMayVisitMoreKeysThanItReturnsCountsAsAScan) {
  const auto scans = [&](const RangeRequest& range) {
    TxnRequest txn;
    txn.success.push_back({range});
    return EstimateWork(store_->View(), txn).scans;
  };
  EXPECT_EQ(scans({.key = "a", .range_end = "b"}), 0u);
  EXPECT_EQ(scans({.key = "a", .limit = 1}), 0u);
  EXPECT_EQ(scans({.key = "a", .range_end = "b", .limit = 1}), 1u);
  EXPECT_EQ(scans({.key = "a", .range_end = "b", .revision = 1}), 1u);
  EXPECT_EQ(scans({.key = "a", .range_end = "b", .sort_target = SortTarget::kMod}), 1u);
  EXPECT_EQ(scans({.key = "a", .range_end = "b", .min_mod_revision = 1}), 1u);
}

TEST_F(StoreTest, ATxnIsChargedForItsComparisonsAndForItsMoreExpensiveBranch) {
  const int64_t empty_limit = WorkBytesMax(store_->View());
  Put("a", std::string(5000, 'v'));
  Put("b", "");
  const ReadView view = store_->View();
  const int64_t read_of_a = view.UsageOf({"a", {}}).live_bytes + 1024;
  const auto work_of = [&](const TxnRequest& txn) {
    const TxnWork work = EstimateWork(view, txn);
    return std::tuple(work.scans, work.lookups, work.bytes);
  };
  TxnRequest inner;
  inner.compare.push_back({.key = "a"});
  inner.success.push_back({PutRequest{.key = "a"}});
  EXPECT_EQ(work_of(inner), std::tuple(0u, 0u, 0));
  inner.compare.push_back({.key = "a", .range_end = "c"});
  EXPECT_EQ(work_of(inner), std::tuple(1u, 1u, WorkBytesMax(view) - empty_limit));
  inner.compare.push_back({.target = CompareTarget::kValue, .key = "a"});
  EXPECT_EQ(work_of(inner), std::tuple(1u, 2u, 2 * 64 + read_of_a));

  TxnRequest outer;
  outer.success.push_back({PutRequest{.key = "a", .ignore_value = true}});
  EXPECT_EQ(work_of(outer), std::tuple(0u, 1u, read_of_a));
  outer.failure.push_back({std::make_unique<TxnRequest>(std::move(inner))});
  EXPECT_EQ(work_of(outer), std::tuple(1u, 2u, 2 * 64 + read_of_a));
}

TEST_F(StoreTest, ATxnThatKeepsTheLeaseOrTheValueOfAMissingKeyChangesNothing) {
  for (const bool keeps_lease : {false, true}) {
    TxnRequest txn;
    txn.success.push_back(
        {PutRequest{.key = "k", .ignore_value = !keeps_lease, .ignore_lease = keeps_lease}});
    const ErrorOr<TxnResult> result = store_->Txn(txn, context_);
    ASSERT_FALSE(result.ok());
    EXPECT_EQ(result.error(), Error::kKeyNotFound);
  }
}

TEST_F(StoreTest, PreviousValuesBeyondTheBudgetOfATxnAreLeftToAnotherThread) {
  options_.txn_read_bytes_max = 1000;
  Reopen();
  TxnRequest txn;
  for (const char* key : {"a", "b"}) {
    Put(key, std::string(2000, 'v'));
    txn.success.push_back({PutRequest{.key = key, .prev_kv = true}});
  }
  const ErrorOr<TxnResult> result = store_->Txn(txn, context_);
  Publish();
  EXPECT_GT(std::get<PutResult>(result->responses[0].result).prev_kv.size(), 2000u);
  const PutResult& second = std::get<PutResult>(result->responses[1].result);
  ASSERT_NE(second.deferred, nullptr);
  EXPECT_GT(second.deferred->Open()->encoded_bytes(), 2000u);
}

TEST_F(StoreTest, ACanceledReadDoesNotBeginAndACountOfAnOldRevisionEnds) {
  for (int i = 0; i < 20'000; ++i) {
    ASSERT_TRUE(store_->Put({.key = "k" + std::to_string(i)}, context_).ok());
  }
  Publish();
  const auto is_canceled = [&](const RangeRequest& request, int at_check) {
    const WorkControl control = WorkControl::While([&at_check] { return --at_check > 0; });
    return absl::IsCancelled(store_->View().OpenRange(request, control).status());
  };
  EXPECT_TRUE(is_canceled({.key = "missing"}, 1));
  EXPECT_TRUE(is_canceled({.key = "k", .range_end = "l", .revision = 2, .count_only = true}, 3));
}

// ---- Malformed entries

TEST_F(StoreTest, AStoreWithAMalformedEntryDoesNotOpen) {
  const std::pair<std::string, std::string> entries[] = {
      {backend::StateKey("meta", "scheduledCompactRev"), "short"},
      {backend::StateKey("meta", "finishedCompactRev"), "short"},
      {"u", "no revision"},
      {std::string(kRemovalEntries) + "short", ""},
      {RevisionEntryKey({2, 0}, false), "short"}};
  for (const auto& [key, value] : entries) {
    const auto damaged = backend::NewMemoryBackend();
    backend::WriteBatch batch;
    batch.Put(key, value);
    ASSERT_TRUE(damaged->Write(batch, {Index(1), Term(1)}).ok());
    EXPECT_TRUE(absl::IsDataLoss(Store::Open(*damaged, {}).status())) << key;
  }
}

TEST(EntriesTest, ARevisionEntryDecodesOnlyIfEachPartIsWellFormed) {
  using std::string_literals::operator""s;
  const std::string key = RevisionEntryKey({2, 0}, /*tombstone=*/true);
  const auto decodes = [](std::string_view entry_key, const std::string& value) {
    return DecodeRevisionEntry(entry_key, value).ok();
  };
  // A value has a checksum, a size, the user key, four numbers, and the length of those numbers.
  const std::string value = "crc!\x09k\1\1\1\1\4"s;
  EXPECT_TRUE(decodes(key, value));
  EXPECT_TRUE(decodes(key, "crc!\xff\xff\xff\xff\x0f\1\1\1\1\4"s));
  EXPECT_FALSE(decodes(key, "crc!\x80\x80\x80\x80\x10\1\1\1\1\4"s)) << "the size is too large";
  EXPECT_FALSE(decodes(key, "crc!\x80\1\1\1\1\4"s)) << "the size does not end";
  EXPECT_FALSE(decodes(key, "crc\1\1\1\1\4"s));
  EXPECT_FALSE(decodes(key, "crc!\x09k\1\1\1\3"s));
  EXPECT_FALSE(decodes(key, "crc!\x09k\1\1\1\1\1\5"s));
  EXPECT_FALSE(decodes(key, "crc!\x09k\1\1\1\1\x7f"s));
  EXPECT_FALSE(decodes(key, ""));
  EXPECT_FALSE(decodes(key + "t", value));
  for (const size_t at : {0u, 9u, 18u}) {
    EXPECT_FALSE(decodes(std::string(key).replace(at, 1, "?"), value)) << at;
  }
}

TEST(EntriesTest, ARemovalThatIsCutOffAnywhereIsMalformed) {
  std::string bytes;
  AppendRemoval(&bytes, {"key", {300, 300}});
  for (size_t size = 0; size <= bytes.size(); ++size) {
    std::string_view rest(bytes.data(), size);
    EXPECT_EQ(ConsumeRemoval(&rest).has_value(), size == bytes.size()) << size;
  }
}

TEST(EntriesTest, ARemovalWithAnOverlongNumberIsMalformed) {
  for (size_t numbers_before = 0; numbers_before < 3; ++numbers_before) {
    const std::string bytes =
        std::string(numbers_before, '\1') + std::string(10, '\x80') + std::string(20, '\0');
    std::string_view rest = bytes;
    EXPECT_FALSE(ConsumeRemoval(&rest)) << numbers_before;
  }
}

}  // namespace
}  // namespace mainstay::mvcc
