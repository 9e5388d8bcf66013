// Tests watches on a real MVCC store. A watch that starts in the past must get the same events as a
// live watch, and must handle compaction correctly. The in-memory buffer of recent events is
// disabled, so all past events come from the store.
#include "store/watch/store_history.h"

#include <map>

#include "tests/unit/store/watch/harness.h"

namespace mainstay::watch {
namespace {

using testing::ElementsAre;

class AnyLease : public mvcc::LeaseLookup {
 public:
  bool Exists(LeaseId) const override { return true; }
};

class StoreHistoryTest : public testing::Test {
 protected:
  explicit StoreHistoryTest(HubOptions options = {.log_bytes_max = 0},
                            const mvcc::Store::Options& store_options = {},
                            WorkPool* pool = nullptr) {
    store_ = *mvcc::Store::Open(*backend_, store_options);
    hub_ = std::make_unique<Hub>(Hub::Params{.options = options,
                                             .header = header_,
                                             .history = history_,
                                             .clock = clock_,
                                             .random = random_,
                                             .metrics = registry_,
                                             .pool = pool,
                                             .revision = store_->View().revision()});
  }
  void Commit(const std::function<void(mvcc::WriteContext&)>& write) {
    backend::WriteBatch batch;
    mvcc::WriteContext context{batch, leases_};
    store_->KeepEvents(hub_->has_open_streams());
    write(context);
    store_->CheckInvariants();
    ASSERT_TRUE(backend_->Write(batch, {Index(++index_), Term(1)}).ok());
    store_->Publish([&](std::vector<mvcc::EventBatch>&& batches) {
      hub_->Publish(std::move(batches), store_->revision());
      if (store_->compact_revision() != history_.compacted_revision()) {
        hub_->BeforeCompaction(store_->compact_revision());
      }
    });
  }
  void Put(const std::string& key, const std::string& value) {
    Commit([&](mvcc::WriteContext& c) {
      EXPECT_TRUE(store_->Put({.key = key, .value = value}, c).ok());
    });
  }
  void Delete(const std::string& key, const std::string& end = "") {
    Commit([&](mvcc::WriteContext& c) { store_->DeleteRange({.key = key, .range_end = end}, c); });
  }
  void Compact(int64_t revision, bool physical) {
    Commit(
        [&](mvcc::WriteContext& c) { EXPECT_EQ(store_->Compact(revision, c.batch), Error::kOk); });
    while (physical && store_->compacting()) {
      clock_.now += std::chrono::milliseconds(100);
      Run();
      Commit([&](mvcc::WriteContext& c) { store_->CompactSome(c.batch); });
    }
  }
  // Watches all keys from revision `start`, and returns the responses after the one that confirms
  // the creation.
  std::vector<WatchResponse> Watch(int64_t start, bool prev_kv = false) {
    auto sink = std::make_shared<TestSink>();
    const StreamId stream = *hub_->OpenStream(sink);
    EXPECT_TRUE(hub_->Create(
        stream, {.key = "", .range_end = ToEnd(), .start_revision = start, .prev_kv = prev_kv}));
    Run();
    hub_->CloseStream(stream);
    Run();
    return {sink->responses.begin() + 1, sink->responses.end()};
  }
  void Run() {
    while (hub_->shard_task(0).RunOnce()) {
    }
  }

  FakeClock clock_;
  FakeHeader header_;
  AnyLease leases_;
  SeededRandom random_{1};
  MetricRegistry registry_;
  std::unique_ptr<backend::MemoryBackend> backend_ = backend::NewMemoryBackend();
  uint64_t index_ = 0;
  std::unique_ptr<mvcc::Store> store_;
  // The callback looks up store_ on each use, because store_ is still null when history_ is
  // created.
  StoreHistory history_{[this] { return store_->View(); }};
  std::unique_ptr<Hub> hub_;
};

std::vector<std::string> Joined(const std::vector<WatchResponse>& responses) {
  std::vector<std::string> out;
  for (const WatchResponse& r : responses) {
    for (const auto& e : r.events()) {
      out.push_back(e.SerializeAsString());
    }
  }
  return out;
}

class LargeRevisionTest : public StoreHistoryTest {
 protected:
  LargeRevisionTest()
      : StoreHistoryTest({.stream_bytes_max = 2000,
                          .chunk_bytes_max = 1000,
                          .revision_bytes_max = 4000,
                          .matches_max = 15},
                         {.batch_event_bytes_max = 500}) {
    for (int i = 100; i < 200; ++i) {
      Put(std::to_string(i), std::string(200, 'v'));
    }
  }
  void Create(CreateRequest request) {
    ASSERT_TRUE(hub_->Create(stream_, std::move(request)));
    Run();
  }
  // Reads the stream like a slow client. Returns the number of events in each response, by watch
  // ID. Fragments count as one response.
  std::map<int64_t, std::vector<int>> ReadAll() {
    for (Run(); sink_->unwritten > 0; Run()) {
      EXPECT_LT(sink_->unwritten, 5000U);
      hub_->CheckInvariants();
      hub_->OnDrained(stream_, std::exchange(sink_->unwritten, 0));
    }
    std::map<int64_t, std::vector<int>> counts;
    int events = 0;
    for (const WatchResponse& response : sink_->responses) {
      events += response.events_size();
      if (events > 0 && !response.fragment()) {
        counts[response.watch_id()].push_back(std::exchange(events, 0));
      }
    }
    return counts;
  }

  const std::shared_ptr<TestSink> sink_ = std::make_shared<TestSink>();
  const StreamId stream_ = *hub_->OpenStream(sink_, {.fragment_bytes = 500});
};

TEST_F(LargeRevisionTest, EachWatcherGetsItsEventsWithoutInterruption) {
  Create({.key = "1", .range_end = "2", .prev_kv = true});
  Create({.key = "1", .range_end = "2", .prev_kv = true, .fragment = true});
  Create({.key = "15", .range_end = "18"});
  Create({.key = "199"});
  Create({.key = "1", .range_end = "2", .no_delete = true});
  Create({.key = "other"});
  Delete("1", "2");
  Run();
  Put("150", "");
  Put("other", "");
  Create({.key = "other", .start_revision = 2});
  const std::map<int64_t, std::vector<int>> expected{
      {0, {100, 1}}, {1, {100, 1}}, {2, {30, 1}}, {3, {1}}, {4, {1}}, {5, {1}}, {6, {1}}};
  EXPECT_EQ(ReadAll(), expected);
}

TEST_F(LargeRevisionTest, WatchersBeyondTheLimitOfMatchesCatchUp) {
  for (int i = 0; i < 5; ++i) {
    Create({.key = "1", .range_end = "2"});
  }
  Delete("100", "120");
  EXPECT_THAT(ReadAll(), testing::AllOf(testing::SizeIs(5),
                                        testing::Each(testing::Pair(testing::_, ElementsAre(20)))));
}

TEST_F(LargeRevisionTest, LossOfPermissionInsideAResponseEndsTheStream) {
  Create({.key = "1", .range_end = "2", .prev_kv = true});
  Delete("1", "2");
  Run();
  sink_->access = Error::kPermissionDenied;
  hub_->OnAccessChanged();
  Put("other", "");
  EXPECT_TRUE(ReadAll().empty());
  EXPECT_EQ(sink_->failed, Error::kInternal);
}

TEST_F(LargeRevisionTest, HeaderIsNotAheadOfLaterEvents) {
  Delete("1", "2");  // Revision 102.
  Put("150", "");
  Create({.key = "1", .range_end = "2", .start_revision = 102});
  EXPECT_THAT(ReadAll()[0], ElementsAre(100, 1));
  EXPECT_EQ(sink_->responses.at(1).header().revision(), 102);
}

TEST_F(LargeRevisionTest, CompactionWaitsForTheExistingWatchers) {
  Create({.key = "1", .range_end = "2", .prev_kv = true});
  Delete("1", "2");  // Revision 102.
  Compact(102, /*physical=*/false);
  Put("150", "");
  Compact(103, /*physical=*/false);
  EXPECT_EQ(Watch(102).at(0).compact_revision(), 103) << "a new watcher is too late";
  Commit([&](mvcc::WriteContext& c) { EXPECT_FALSE(store_->CompactSome(c.batch)); });
  EXPECT_THAT(ReadAll()[0], ElementsAre(100, 1));
  clock_.now += std::chrono::milliseconds(10);
  Run();
  Commit([&](mvcc::WriteContext& c) { EXPECT_TRUE(store_->CompactSome(c.batch)); });
}

TEST_F(LargeRevisionTest, CompactionWaitsAtMostTenSecondsForASlowClient) {
  for (int i = 0; i < 5; ++i) {
    Create({.key = "1", .range_end = "2", .prev_kv = true});
  }
  Delete("1", "2");
  Compact(102, /*physical=*/false);
  for (int second = 0; second <= 10; ++second, clock_.now += std::chrono::seconds(1)) {
    hub_->OnDrained(stream_, std::exchange(sink_->unwritten, 0));
    Run();
    EXPECT_EQ(store_->reader_costs().held_views, second < 10 ? 1U : 0U) << second;
  }
}

TEST_F(StoreHistoryTest, RetentionDoesNotApplyToAnotherStore) {
  const std::shared_ptr<const void> retained = history_.Retain();
  const auto old_backend = std::exchange(backend_, backend::NewMemoryBackend());
  const auto old_store = std::exchange(store_, *mvcc::Store::Open(*backend_, {}));
  Put("k", "1");
  Put("k", "2");
  Compact(3, /*physical=*/true);
  EXPECT_EQ(history_.Read({.from = 2, .to = 3, .bytes_max = 100}).error(), Error::kCompacted);
}

TEST_F(LargeRevisionTest, CompactionInsideAnUnreadResponseEndsTheStream) {
  Create({.key = "1", .range_end = "2", .prev_kv = true});
  Delete("1", "2");
  Run();
  Compact(store_->revision(), /*physical=*/true);
  EXPECT_TRUE(ReadAll().empty());
  EXPECT_EQ(sink_->failed, Error::kInternal);
}

class PooledHistoryTest : protected FakePool, public StoreHistoryTest {
 protected:
  PooledHistoryTest()
      : StoreHistoryTest({.log_bytes_max = 0, .revision_bytes_max = 200}, {}, this) {}
};

TEST_F(PooledHistoryTest, AWatcherThatArrivesDuringAReadOfOtherKeysMissesNothing) {
  for (const char* key : {"a1", "a2", "a3", "a4", "a5", "b"}) {
    Put(key, "v");
  }
  Delete("a", "c");  // Revision 8 is sent in parts.
  for (const auto& [start, events] : {std::pair(2, 12U), std::pair(8, 6U)}) {
    const auto sink = std::make_shared<TestSink>();
    const StreamId stream = *hub_->OpenStream(sink);
    ASSERT_TRUE(hub_->Create(stream, {.key = "a", .range_end = "b", .start_revision = start}));
    Run();
    ASSERT_EQ(pending.size(), 1U);
    ASSERT_TRUE(hub_->Create(stream, {.key = "b", .start_revision = start}));
    do {
      Run();
    } while (RunOne());
    EXPECT_EQ(Joined({sink->responses.begin(), sink->responses.end()}).size(), events);
  }
}

class WantedKeysTest : public HubFixture {};

TEST_F(WantedKeysTest, OneReadFetchesTheKeysOfTheWaitingWatchersOrElseAll) {
  for (const char* key : {"a", "b", "c"}) {
    store_.Write({{key, "v"}});
  }
  for (const auto& [padding, events] : {std::pair(0U, 2U), std::pair(300'000U, 3U)}) {
    FakePool pool;
    pool.full = true;  // Lets both watchers arrive before the read.
    streams_.clear();
    Start({.log_bytes_max = 0}, &pool);
    TestStream& s = Open();
    CreateOk(s, {.key = "a", .range_end = "az" + std::string(padding, 'z'), .start_revision = 2});
    CreateOk(s, {.key = "c", .start_revision = 2});
    pool.full = false;
    Advance(std::chrono::seconds(1));
    Run();
    ASSERT_TRUE(pool.RunOne());
    Run();
    EXPECT_THAT(Events(Next(s)), ElementsAre("PUT a@2"));
    EXPECT_THAT(Events(Next(s)), ElementsAre("PUT c@4"));
    EXPECT_EQ(std::exchange(store_.events_read, 0), events);
    hub_ = nullptr;
  }
}

TEST_F(StoreHistoryTest, FirstStreamOpenedInsideABatchMissesNothing) {
  Put("a", "1");
  auto sink = std::make_shared<TestSink>();
  Commit([&](mvcc::WriteContext& c) {
    EXPECT_TRUE(store_->Put({.key = "a", .value = "2"}, c).ok());
    ASSERT_TRUE(hub_->Create(*hub_->OpenStream(sink), {.key = "a", .prev_kv = true}));
    Run();
    EXPECT_TRUE(store_->Put({.key = "a", .value = "3"}, c).ok());
  });
  Put("a", "4");
  Run();
  std::vector<std::string> seen;
  for (const WatchResponse& response : sink->responses) {
    for (const auto& event : response.events()) {
      seen.push_back(event.prev_kv().value() + event.kv().value());
    }
  }
  EXPECT_THAT(seen, ElementsAre("12", "23", "34"));
}

TEST_F(StoreHistoryTest, HistoryEqualsLive) {
  const uint64_t seed = SystemRandom().Next64();
  SCOPED_TRACE(testing::Message() << "seed " << seed);
  SeededRandom random(seed);
  auto live = std::make_shared<TestSink>();
  const StreamId stream = *hub_->OpenStream(live);
  ASSERT_TRUE(hub_->Create(stream, {.key = "", .range_end = ToEnd(), .prev_kv = true}));
  Run();
  live->responses.clear();
  const auto key = [&] { return std::string(1, static_cast<char>('a' + random.Below(8))); };
  for (int i = 0; i < 1500; ++i) {
    const std::string a = key();
    if (random.Below(4) == 0) {
      Delete(a, random.Below(2) == 0 ? "" : key());
    } else if (random.Below(4) == 0) {
      Commit([&](mvcc::WriteContext& c) {
        mvcc::TxnRequest txn;
        const std::string b = a + "x";
        txn.success.push_back(mvcc::Op{mvcc::PutRequest{.key = a, .value = "t"}});
        txn.success.push_back(mvcc::Op{mvcc::PutRequest{.key = b, .value = "t"}});
        EXPECT_TRUE(store_->Txn(txn, c).ok());
      });
    } else {
      Put(a, std::string(random.Below(50), 'v'));
    }
    Run();
    hub_->OnDrained(stream, std::exchange(live->unwritten, 0));
  }
  Run();
  const std::vector<std::string> want = Joined({live->responses.begin(), live->responses.end()});
  EXPECT_GT(want.size(), 1000U);
  EXPECT_EQ(Joined(Watch(2, true)), want);
}

// The result must be the same before and after the compacted entries are physically removed.
TEST_F(StoreHistoryTest, CompactionExactlyAtTheStartRevision) {
  Put("k", "1");
  Put("k", "2");
  Put("k", "3");
  Delete("k");    // Revision 5.
  Put("k", "4");  // Revision 6.
  Compact(5, false);
  for (const bool removed : {false, true}) {
    while (removed && store_->compacting()) {
      Commit([&](mvcc::WriteContext& c) { store_->CompactSome(c.batch); });
    }
    const auto got = Watch(5);
    ASSERT_EQ(got.size(), 1U);
    EXPECT_THAT(Events(got[0]), ElementsAre("DEL k@5", "PUT k@6"));
  }
}

TEST_F(StoreHistoryTest, BelowTheCompactedRevision) {
  for (int i = 0; i < 100; ++i) {
    Put("k", "v");
  }
  Compact(50, true);
  const auto got = Watch(10);
  ASSERT_EQ(got.size(), 1U);
  EXPECT_TRUE(got[0].canceled());
  EXPECT_EQ(got[0].compact_revision(), 50);
  EXPECT_EQ(Joined(Watch(50)).size(), 52U);
}

TEST_F(StoreHistoryTest, SameResponseBeforeAndAfterCompactedEntriesAreRemoved) {
  Put("x", "1");
  Put("x", "2");
  Delete("x");  // Revision 4.
  Put("y", "1");
  Compact(4, false);
  for (const bool removed : {false, true}) {
    while (removed && store_->compacting()) {
      Commit([&](mvcc::WriteContext& c) { store_->CompactSome(c.batch); });
    }
    const auto got = Watch(4, true);
    ASSERT_THAT(Events(got.at(0)), ElementsAre("DEL x@4", "PUT y@5"));
    EXPECT_FALSE(got[0].events(0).has_prev_kv());
  }
}

TEST_F(StoreHistoryTest, ReadAheadOfTheStoreReturnsAnEmptyChunk) {
  Put("k", "1");
  StoreHistory history(*store_);
  const auto chunk = history.Read({.from = 3, .to = 9, .bytes_max = 100});
  ASSERT_TRUE(chunk.ok());
  EXPECT_EQ(chunk->last_revision, 2);
  EXPECT_TRUE(chunk->batches.empty());
}

}  // namespace
}  // namespace mainstay::watch
