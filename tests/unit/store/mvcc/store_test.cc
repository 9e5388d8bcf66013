// Tests the MVCC store on the in-memory backend: revisions, ranges, transactions, history,
// compaction, hashes, and the limits on slow readers.
#include "store/mvcc/store.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <set>

#include "base/common/coding.h"

namespace mainstay::mvcc {
namespace {

class AnyLease : public LeaseLookup {
 public:
  bool Exists(LeaseId id) const override { return known.contains(id.value()); }
  std::set<int64_t> known{17};
};

class StoreTest : public testing::Test {
 protected:
  StoreTest() { Reopen(); }
  void Reopen() {
    store_ = nullptr;
    StatusOr<std::unique_ptr<Store>> opened = Store::Open(*backend_, options_);
    ASSERT_TRUE(opened.ok()) << opened.status().ToString();
    store_ = *std::move(opened);
  }
  void Publish() {
    ASSERT_TRUE(backend_->Write(batch_, {Index(++applied_), Term(1)}).ok());
    batch_.Clear();
    store_->Publish([this](std::vector<EventBatch>&& events) {
      for (EventBatch& e : events) {
        events_.push_back(std::move(e));
      }
    });
  }
  int64_t Put(std::string_view key, std::string_view value, int64_t lease = 0) {
    const auto out = store_->Put({.key = key, .value = value, .lease = LeaseId(lease)}, context_);
    EXPECT_TRUE(out.ok());
    Publish();
    return out.ok() ? out->revision : 0;
  }
  int64_t Delete(std::string_view key, std::string_view end = "") {
    const DeleteResult out = store_->DeleteRange({.key = key, .range_end = end}, context_);
    Publish();
    return out.revision;
  }
  // Starts a compaction, without removing any entry.
  void Compact(int64_t revision) {
    EXPECT_EQ(store_->Compact(revision, batch_), Error::kOk);
    Publish();
  }
  void CompactAll(int64_t revision) {
    Compact(revision);
    while (store_->compacting()) {
      store_->CompactSome(batch_);
      Publish();
    }
  }
  std::string Keys(const RangeRequest& request) {
    std::string out;
    const auto result = store_->View().Range(request);
    EXPECT_TRUE(result.ok());
    if (!result->ok()) {
      return "error";
    }
    for (const Buffer& kv : (*result)->kvs) {
      Record r;
      EXPECT_TRUE(DecodeRecord(kv.view(), &r));
      out += std::string(r.key) + "=" + std::string(r.value) + " ";
    }
    return out;
  }
  uint32_t Hash(int64_t at) {
    const auto hash = store_->View().HashKv(at);
    EXPECT_TRUE(hash.ok() && hash->ok());
    return (*hash)->hash;
  }

  std::unique_ptr<backend::MemoryBackend> backend_ = backend::NewMemoryBackend();
  Store::Options options_{.record_cache_bytes = 1 << 20, .compaction_batch = 3};
  std::unique_ptr<Store> store_;
  backend::WriteBatch batch_;
  AnyLease leases_;
  WriteContext context_{batch_, leases_};
  std::vector<EventBatch> events_;
  uint64_t applied_ = 0;
};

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

TEST_F(StoreTest, ADeleteInStepsIsAtomicForReadersWatchersAndCrashes) {
  options_.step_bytes = 4000;
  Reopen();
  for (int i = 0; i < 100; ++i) {
    Put("k" + std::to_string(i), "v", 17);
  }
  const RangeRequest all{.key = "k", .range_end = "l"};
  const std::string keys = Keys(all);
  const uint32_t hash = Hash(0);
  const int64_t memory = store_->View().index_size().memory_bytes;
  events_.clear();
  std::vector<std::unique_ptr<backend::MemoryBackend>> crashes;
  context_.on_step = [&](const backend::WriteBatch&) {
    EXPECT_EQ(Keys(all), keys);
    EXPECT_EQ(Hash(0), hash);
    EXPECT_EQ(store_->View().Count({"k", "l"}), 100);
    EXPECT_EQ(store_->View().Hold().Resume()->Range(all).value()->count, 100);
    EXPECT_TRUE(store_->View().LiveVersion("k0") && !store_->View().LiveVersion("new"));
    EXPECT_EQ(store_->View().KeysOfLease(LeaseId(17)).size(), 100U);
    EXPECT_EQ(store_->View().UsageOfLease(LeaseId(17)).keys, 100);
    EXPECT_EQ(store_->reader_costs().retained_bytes, 0U);
    backend_->RequestFlush();
    crashes.push_back(backend_->AfterCrash());
  };
  ASSERT_TRUE(store_->Put({.key = "new"}, context_).ok());  // An earlier write of the same batch.
  store_->DeleteLeasedKeys(LeaseId(17), context_);
  EXPECT_LT(batch_.count(), 20U);
  Publish();
  ASSERT_EQ(events_.size(), 2U);
  EXPECT_EQ(events_[1].events.size(), 100U);
  EXPECT_LE(store_->View().index_size().memory_bytes, memory)
      << "the puts have paid for the tombstones";
  Reopen();
  EXPECT_EQ(Keys(all), "");
  EXPECT_GE(crashes.size(), 9U);
  for (auto& crash : crashes) {
    store_ = nullptr;
    backend_ = std::move(crash);
    Reopen();
    EXPECT_EQ(Hash(0), hash);
    EXPECT_EQ(Put("x", ""), 102);
    Reopen();
    EXPECT_EQ(Keys(all), keys);
    EXPECT_EQ(store_->revision(), 102);
  }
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

TEST_F(StoreTest, RangeOverManyDeletedKeysIsNotServedInline) {
  for (int i = 0; i < 1000; ++i) {
    Put("k" + std::to_string(i), "v");
  }
  Put("a", "1");
  const int64_t before = Put("z", "2");
  Delete("k", "l");
  EXPECT_TRUE(store_->View().CanServeFromMemory({.key = "a", .range_end = "b"}));
  EXPECT_FALSE(store_->View().CanServeFromMemory({.key = "k", .range_end = "l"}));
  EXPECT_EQ(Keys({.key = "a", .range_end = "zz"}), "a=1 z=2 ");
  EXPECT_EQ(Keys({.key = "a", .range_end = "k1", .revision = before}), "a=1 k0=v ");
}

// Tests slow readers, which keep a read open while the store changes. Such a reader keeps old
// versions of the key index in memory and delays compactions. The fixture sets very low limits on
// both.
class WaitingReaderTest : public StoreTest {
 protected:
  static constexpr size_t kMemoryBudget = 20'000;
  static constexpr int64_t kGrowthBudget = 10'000;
  WaitingReaderTest() {
    options_.held_view_bytes_max = kMemoryBudget;
    options_.reader_growth_bytes_max = kGrowthBudget;
    Reopen();
    for (int i = 0; i < 100; ++i) {
      Put(Key(i * 7 % 100), "first");
    }
  }
  static std::string Key(int i) { return "k" + std::to_string(100 + i); }
  static RangeCursor Open(const ReadView& view, const RangeRequest& request) {
    return **view.OpenRange(request);
  }
  RangeCursor OpenDetached(const RangeRequest& request) {
    RangeCursor cursor = Open(store_->View(), request);
    EXPECT_TRUE(cursor.Detach().ok());
    return cursor;
  }
  static std::string ReadAll(RangeCursor cursor) {
    BufferChain all;
    EXPECT_TRUE(cursor.Read(SIZE_MAX, &all).ok());
    return all.ToString();
  }
  // Removes compacted entries until the compaction has finished or has to wait for a reader.
  void RemoveCompactedEntries() {
    while (store_->CompactSome(batch_)) {
      Publish();
    }
  }
  const RangeRequest all_{.key = "k", .range_end = "l"};
};

TEST_F(WaitingReaderTest, HeldViewsStayWithinTheBudgetAndKeepTheirRevision) {
  ReadView view = store_->View();
  const std::string expected = ReadAll(Open(view, all_));
  for (int i = 0; i < 100; ++i) {
    Put(Key(i), "second");
  }
  EXPECT_GT(store_->reader_costs().retained_bytes, 4 * kMemoryBudget) << "for a plain view";
  const HeldView held = std::exchange(view, {}).Hold();
  for (int i = 0; i < 100; ++i) {
    i % 2 == 0 ? Delete(Key(i)) : Put(Key(i + 100), "new");
  }
  for (int i = 0; i < 100; ++i) {
    const HeldView later = store_->View().Hold();
    Put(Key(i), "third");
    EXPECT_LE(store_->reader_costs().retained_bytes, kMemoryBudget);
  }
  RangeCursor cursor = Open(*held.Resume(), all_);
  EXPECT_EQ(cursor.count(), 100);
  EXPECT_EQ(cursor.revision(), 101);
  EXPECT_EQ(ReadAll(std::move(cursor)), expected);
}

TEST_F(WaitingReaderTest, DetachedCursorsReadTheirRevisionWhileItsKeysChange) {
  RangeRequest sorted = all_;
  sorted.sort_target = SortTarget::kMod;
  sorted.sort_order = SortOrder::kDescend;
  RangeRequest keys_only = sorted;
  keys_only.keys_only = true;
  for (const RangeRequest& request : {all_, sorted, keys_only}) {
    const std::string expected = ReadAll(Open(store_->View(), request));
    RangeCursor cursor = OpenDetached(request);
    Compact(cursor.read_revision());
    RemoveCompactedEntries();
    EXPECT_FALSE(store_->compacting()) << "the cursor needs nothing that this compaction removes";
    BufferChain read;
    for (int i = 0; !cursor.done(); ++i) {
      ASSERT_TRUE(cursor.Read(1, &read).ok());
      Delete(Key(i + 1));
      Put(Key(i) + "+", "new");
      EXPECT_EQ(store_->reader_costs().retained_bytes, 0U);
    }
    EXPECT_EQ(read.ToString(), expected);
    EXPECT_EQ(store_->reader_costs().held_views, 0U);
  }
}

TEST_F(WaitingReaderTest, ARangeInsideATxnSeesOnlyTheChangesBeforeItHoweverLongItWaits) {
  TxnRequest txn;
  txn.success.push_back({PutRequest{.key = "k100", .value = "before"}});
  txn.success.push_back({all_});
  txn.success.push_back({PutRequest{.key = "k101", .value = "behind"}});
  const ErrorOr<TxnResult> result = store_->Txn(txn, context_);
  Publish();
  for (int i = 0; i < 100; ++i) {
    Put(Key(i), "later");
  }
  EXPECT_LE(store_->reader_costs().retained_bytes, kMemoryBudget);
  const std::string read =
      ReadAll(*std::get<RangeResult>(result->responses[1].result).deferred->Open());
  EXPECT_THAT(read, testing::HasSubstr("before"));
  EXPECT_THAT(read, testing::Not(testing::HasSubstr("behind")));
  EXPECT_THAT(read, testing::Not(testing::HasSubstr("later")));
}

TEST_F(WaitingReaderTest, ACompactionAtATxnWaitsForTheRangesInsideIt) {
  const std::string expected = ReadAll(Open(store_->View(), all_));
  TxnRequest txn;
  txn.success.push_back({PutRequest{.key = "a"}});
  txn.success.push_back({all_});
  txn.success.push_back({DeleteRangeRequest{.key = "k", .range_end = "l"}});
  ErrorOr<TxnResult> result = store_->Txn(txn, context_);
  Compact(result->revision);
  RemoveCompactedEntries();
  RangeCursor cursor = *std::get<RangeResult>(result->responses[1].result).deferred->Open();
  ASSERT_TRUE(cursor.Detach().ok());
  result->responses.clear();
  RemoveCompactedEntries();
  EXPECT_EQ(ReadAll(std::move(cursor)), expected);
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

TEST_F(WaitingReaderTest, ACompactionWaitsForAReaderUntilTheStoreHasGrownByTheBudget) {
  RangeCursor cursor = OpenDetached(all_);
  const int64_t revision = Put(Key(99), "second");
  RangeCursor later = OpenDetached(all_);
  Compact(revision);
  RemoveCompactedEntries();
  Put("value", std::string(kGrowthBudget / 2, 'v'));
  RemoveCompactedEntries();
  EXPECT_TRUE(store_->compacting());
  EXPECT_GT(store_->reader_costs().compaction_wait_bytes, kGrowthBudget / 2);
  BufferChain read;
  EXPECT_TRUE(cursor.Read(1, &read).ok());

  Put("value", std::string(kGrowthBudget / 2, 'v'));
  RemoveCompactedEntries();
  EXPECT_FALSE(store_->compacting());
  EXPECT_EQ(store_->reader_costs().compaction_wait_bytes, 0);
  EXPECT_TRUE(absl::IsAborted(cursor.Read(1, &read)));
  EXPECT_TRUE(later.Read(1, &read).ok());
}

TEST_F(WaitingReaderTest, NoEntryIsRemovedInTheMiddleOfARead) {
  const HeldView held = store_->View().Hold();
  Compact(Put(Key(0), "second"));
  RemoveCompactedEntries();
  ReadView reading = *held.Resume();
  Put("value", std::string(2 * kGrowthBudget, 'v'));
  RemoveCompactedEntries();
  EXPECT_EQ(store_->entries_removed(), 0);
  reading = {};
  EXPECT_TRUE(absl::IsAborted(held.Resume().status()));
  RemoveCompactedEntries();
  EXPECT_EQ(store_->entries_removed(), 1);
}

TEST_F(WaitingReaderTest, ReadersThatOverlapDoNotKeepEveryCompactionFromStarting) {
  RangeCursor reader = OpenDetached(all_);
  for (int round = 0; round < 5; ++round) {
    Compact(Put(Key(0), "again"));
    RemoveCompactedEntries();
    reader = OpenDetached(all_);
  }
  EXPECT_GE(store_->entries_removed(), 3);
}

TEST_F(WaitingReaderTest, TheKeysOfADetachedSortedRangeCountInTheSortBudget) {
  options_.sort_bytes_max = 10'000;
  Reopen();
  Put("k" + std::string(6000, 'x'), "long");
  RangeRequest sorted = all_;
  sorted.sort_order = SortOrder::kDescend;
  const RangeCursor first = OpenDetached(sorted);
  EXPECT_TRUE(first.uses_sort_budget());
  EXPECT_TRUE(store_->View().sort_budget_half_used());
  EXPECT_TRUE(absl::IsResourceExhausted(Open(store_->View(), sorted).Detach()));
}

TEST_F(StoreTest, LongKeysCountTowardTheInlineReadLimit) {
  Put(std::string(600'000, 'a'), "");
  Put(std::string(600'000, 'b'), "");
  RangeRequest keys{.key = "a", .range_end = "c"};
  keys.keys_only = true;
  EXPECT_FALSE(store_->View().CanServeFromMemory(keys));
  TxnRequest txn;
  txn.success.push_back({keys});
  const ErrorOr<TxnResult> result = store_->Txn(txn, context_);
  EXPECT_NE(std::get<RangeResult>(result->responses[0].result).deferred, nullptr);
}

}  // namespace
}  // namespace mainstay::mvcc
