// Tests that watch events arrive in order, without duplicates or gaps, and with whole revisions.
// The tests cover live events and catching up from history, for both fast and slow clients.
#include "tests/unit/store/watch/harness.h"

namespace mainstay::watch {
namespace {

using testing::ElementsAre;

class HubDeliveryTest : public HubFixture {
 protected:
  HubDeliveryTest() { Start(); }
};

TEST_F(HubDeliveryTest, LiveEventsGoToMatchingWatchersOnly) {
  TestStream& s = Open();
  Create(s, {.key = "a"});
  Create(s, {.key = "b", .range_end = "d"});
  Create(s, {.key = "c", .range_end = ToEnd()});
  Run();
  for (int i = 0; i < 3; ++i) {
    EXPECT_TRUE(Next(s).created());
  }
  Put("a");
  Run();
  WatchResponse r = Next(s);
  EXPECT_EQ(r.watch_id(), 0);
  EXPECT_THAT(Events(r), ElementsAre("PUT a@2"));
  EXPECT_EQ(r.header().revision(), 2);
  Put("d");
  Run();
  EXPECT_EQ(Next(s).watch_id(), 2);
  Put("c");
  Run();
  EXPECT_EQ(Next(s).watch_id() + Next(s).watch_id(), 3);
  EXPECT_TRUE(Quiet(s));
}

TEST_F(HubDeliveryTest, OnlyAFewEventsMayBeDeliveredInline) {
  const Task& task = hub_->shard_task(0);
  TestStream& s = Open();
  EXPECT_FALSE(task.MayRunInline()) << "a request is waiting";
  CreateOk(s, {.key = "", .range_end = ToEnd()});
  Put("a");
  EXPECT_TRUE(task.MayRunInline());
  Write({{"b", "1"}, {"c", "1"}, {"d", "1"}, {"e", "1"}});
  EXPECT_FALSE(task.MayRunInline());
  Run();
  EXPECT_TRUE(task.MayRunInline());
  TestStream& many = Open();
  for (int i = 0; i < 1024; ++i) {
    CreateOk(many, {.key = "a"});
  }
  EXPECT_FALSE(task.MayRunInline()) << "one event could match too many watchers";
}

TEST_F(HubDeliveryTest, ARevisionIsOneMessageInOpOrder) {
  TestStream& s = OpenWatch({.key = "", .range_end = ToEnd()});
  Write({{"c", "1"}, {"a", "1"}, {"b", "1"}});
  Run();
  EXPECT_THAT(Events(Next(s)), ElementsAre("PUT c@2", "PUT a@2", "PUT b@2"));
  Write({{"a", std::nullopt}, {"b", std::nullopt}});
  Run();
  const WatchResponse r = Next(s);
  EXPECT_THAT(Events(r), ElementsAre("DEL a@3", "DEL b@3"));
  EXPECT_EQ(r.events(0).kv().create_revision(), 0);
  EXPECT_TRUE(Quiet(s));
}

TEST_F(HubDeliveryTest, StartZeroMeansFromNowAndFutureStartsWait) {
  Put("k");
  TestStream& s = Open();
  Create(s, {.key = "k"});
  Create(s, {.key = "k", .start_revision = 5});
  Run();
  EXPECT_EQ(Next(s).header().revision(), 2);
  EXPECT_TRUE(Next(s).created());
  EXPECT_TRUE(Quiet(s));
  for (int i = 0; i < 4; ++i) {
    Put("k");
    Run();
  }
  EXPECT_THAT(Events(Next(s)), ElementsAre("PUT k@3"));
  EXPECT_THAT(Events(Next(s)), ElementsAre("PUT k@4"));
  std::vector<int64_t> ids = {Next(s).watch_id(), Next(s).watch_id()};
  EXPECT_THAT(ids, testing::UnorderedElementsAre(0, 1)) << "revision 5";
}

TEST_F(HubDeliveryTest, FiltersDropPutsOrDeletes) {
  TestStream& s = Open();
  Create(s, {.key = "k", .no_put = true});
  Create(s, {.key = "k", .no_delete = true});
  Create(s, {.key = "k", .no_put = true, .no_delete = true});
  Run();
  for (int i = 0; i < 3; ++i) {
    Next(s);
  }
  Put("k");
  Run();
  EXPECT_EQ(Next(s).watch_id(), 1);
  Delete("k");
  Run();
  EXPECT_EQ(Next(s).watch_id(), 0);
  EXPECT_TRUE(Quiet(s));
}

TEST_F(HubDeliveryTest, PrevKvIsThereForAllButCreations) {
  TestStream& s = OpenWatch({.key = "k", .prev_kv = true});
  Put("k", "one");
  Put("k", "two");
  Delete("k");
  Run();
  const WatchResponse r = Next(s);
  ASSERT_EQ(r.events_size(), 3);
  EXPECT_FALSE(r.events(0).has_prev_kv());
  EXPECT_EQ(r.events(1).prev_kv().value(), "one");
  EXPECT_EQ(r.events(2).prev_kv().value(), "two");
  EXPECT_EQ(r.events(2).prev_kv().version(), 2);
}

TEST_F(HubDeliveryTest, PrevKvComesFromHistoryWhenTheEventLogHasNone) {
  live_prev_ = false;
  TestStream& s = OpenWatch({.key = "k", .prev_kv = true});
  Write({{"j", "0"}, {"k", "one"}});
  Write({{"k", "two"}});
  Run();
  Put("k", "three");
  Run();
  std::vector<std::string> prevs;
  while (!Quiet(s)) {
    for (const WatchResponse r = Next(s); const auto& e : r.events()) {
      prevs.push_back(e.has_prev_kv() ? e.prev_kv().value() : "-");
    }
  }
  EXPECT_THAT(prevs, ElementsAre("-", "one", "two"));
  EXPECT_GT(store_.reads, 0);
}

TEST_F(HubDeliveryTest, LargeValuesArriveIntact) {
  TestStream& s = OpenWatch({.key = "k", .prev_kv = true});
  Put("k", std::string(100'000, 'x'));
  Put("k", std::string(100'000, 'y'));
  Run();
  const WatchResponse r = Next(s);
  EXPECT_EQ(r.events(1).kv().value(), std::string(100'000, 'y'));
  EXPECT_EQ(r.events(1).prev_kv().value(), std::string(100'000, 'x'));
}

TEST_F(HubDeliveryTest, HistoryComesInBoundedMessagesThenLive) {
  Start({.log_bytes_max = 0});
  for (int i = 0; i < 2500; ++i) {
    Put(i % 2 == 0 ? "k" : "other");
  }
  TestStream& s = Open();
  Create(s, {.key = "k", .start_revision = 2});
  Run();
  Put("k");
  Run();
  EXPECT_TRUE(Next(s).created());
  int64_t expected = 2;
  int messages = 0;
  while (!Quiet(s)) {
    const WatchResponse r = Next(s);
    ++messages;
    EXPECT_LE(r.events_size(), 500) << "1000 revisions";
    for (const auto& e : r.events()) {
      EXPECT_EQ(e.kv().mod_revision(), expected);
      expected += 2;
    }
    if (messages <= 3) {
      EXPECT_EQ(r.header().revision(), std::min(1 + 1000 * messages, 2501))
          << "the last revision read";
    }
  }
  EXPECT_EQ(expected, 2504);
  EXPECT_EQ(messages, 4);
}

// A watch that starts exactly at the compaction revision must receive that revision, even if it is
// a deletion (etcd-io/etcd#18089).
TEST_F(HubDeliveryTest, CompactionExactlyAtTheStartRevision) {
  for (const bool from_log : {true, false}) {
    store_ = FakeStore();
    Start({.log_bytes_max = from_log ? 1U << 20 : 0});
    TestStream& s = Open();
    Put("k");
    Put("k");
    Put("k");
    Delete("k");  // Revision 5.
    Put("k");     // Revision 6.
    store_.Compact(5);
    CreateOk(s, {.key = "k", .start_revision = 5});
    EXPECT_THAT(Events(Next(s)), ElementsAre("DEL k@5", "PUT k@6"));
    EXPECT_TRUE(Quiet(s));
    streams_.clear();
  }
}

// The watch hub normally keeps recent events in memory (the event log). While no watch stream is
// open, it must keep none. A later watch must still get those events, by reading them from the
// store.
TEST_F(HubDeliveryTest, WithoutStreamsTheEventLogIsEmptyAndNothingIsLost) {
  Put("k");  // Revision 2.
  Put("k");  // Revision 3.
  TestStream& s = Open();
  Put("k");  // Revision 4. A stream is open now, so this event is kept in memory.
  CreateOk(s, {.key = "k", .start_revision = 4});
  EXPECT_THAT(Events(Next(s)), ElementsAre("PUT k@4"));
  EXPECT_EQ(store_.reads, 0);
  CreateOk(s, {.key = "k", .start_revision = 2});
  EXPECT_THAT(Events(Next(s)), ElementsAre("PUT k@2", "PUT k@3", "PUT k@4"));
  EXPECT_GT(store_.reads, 0);
  EXPECT_TRUE(Quiet(s));
}

// The server keeps no events in memory while no watch stream is open. A stream that opens just as a
// revision is published can therefore miss that revision's events. Its watcher must then read the
// events from the store, and wait if the store does not show the revision yet.
TEST_F(HubDeliveryTest, RevisionMissingFromTheEventLogComesFromHistory) {
  TestStream& s = OpenWatch({.key = "k"});
  store_.set_visible(1);
  store_.Write({{"k", "v"}});
  // Advance watch::Hub to revision 2 without giving it that revision's event. The same happens in
  // production if no watch stream is open when the revision is published.
  hub_->Reset(2);
  Run();
  EXPECT_TRUE(Quiet(s));
  store_.set_visible(INT64_MAX);
  RunAfter(std::chrono::seconds(1));
  EXPECT_THAT(Events(Next(s)), ElementsAre("PUT k@2"));
  Put("k");
  Run();
  EXPECT_THAT(Events(Next(s)), ElementsAre("PUT k@3"));
  EXPECT_TRUE(Quiet(s));
}

// The store is compacted while a slow client still has events to receive. The client must either
// get those events with their prev_kv, or have its watch canceled. It must never get an event whose
// prev_kv is missing (etcd-io/etcd#10681).
TEST_F(HubDeliveryTest, PredecessorIsKeptForUndeliveredEvents) {
  for (const bool log_keeps : {true, false}) {
    store_ = FakeStore();
    Start({.log_bytes_max = log_keeps ? 1U << 20 : 0, .stream_bytes_max = 1000});
    TestStream& s = Open();
    s.slow = true;
    CreateOk(s, {.key = "x", .prev_kv = true});
    Put("x", std::string(2000, 'f'));  // This event fills the stream's send buffer.
    Run();
    Put("x", "second");  // Revision 3.
    Delete("x");         // Revision 4.
    Run();
    Put("y");
    store_.Compact(4);
    Run();
    EXPECT_EQ(Next(s).events_size(), 1);
    EXPECT_TRUE(Quiet(s));
    Drain(s);
    Run();
    bool deleted = false;
    bool cancelled = false;
    while (!Quiet(s)) {
      const WatchResponse r = Next(s);
      cancelled |= r.canceled() && r.compact_revision() > 0;
      for (const auto& e : r.events()) {
        EXPECT_TRUE(e.has_prev_kv() || e.kv().version() == 1);
        deleted |= e.type() == mvccpb::Event::DELETE;
      }
    }
    EXPECT_NE(deleted, cancelled);
    EXPECT_EQ(deleted, log_keeps);
    streams_.clear();
  }
}

TEST_F(HubDeliveryTest, WatchCreatedAtTheCompactedRevisionGetsItWithoutPrevKv) {
  for (const bool from_log : {true, false}) {
    store_ = FakeStore();
    Start({.log_bytes_max = from_log ? 1U << 20 : 0});
    TestStream& s = Open();
    Write({{"a", "1"}, {"b", "1"}});
    Write({{"a", "2"}, {"b", std::nullopt}});  // Revision 3.
    Put("a", "3");
    store_.Compact(3);
    CreateOk(s, {.key = "a", .range_end = "c", .start_revision = 3, .prev_kv = true});
    const WatchResponse r = Next(s);
    ASSERT_THAT(Events(r), ElementsAre("PUT a@3", "DEL b@3", "PUT a@4"));
    EXPECT_FALSE(r.events(0).has_prev_kv());
    EXPECT_FALSE(r.events(1).has_prev_kv());
    EXPECT_EQ(r.events(2).prev_kv().value(), "2");
    streams_.clear();
  }
}

TEST_F(HubDeliveryTest, OlderWatchIsCanceledWithTheStoresCompactRevision) {
  FakePool pool;
  Start({.log_bytes_max = 0}, &pool);
  Put("k", "1");
  Put("k", "2");  // Revision 3.
  Put("k", "3");
  TestStream& s = OpenWatch({.key = "k", .start_revision = 3, .prev_kv = true});
  store_.Compact(3);
  ASSERT_TRUE(pool.RunOne());
  Run();
  const WatchResponse r = Next(s);
  EXPECT_TRUE(r.canceled());
  EXPECT_EQ(r.compact_revision(), 3);
}

TEST_F(HubDeliveryTest, ASlowStreamHoldsBoundedBytesAndLosesNothing) {
  Start({.log_bytes_max = 10'000, .stream_bytes_max = 20'000});
  TestStream& slow = Open();
  TestStream& quick = Open();
  slow.slow = true;
  CreateOk(slow, {.key = "k"});
  CreateOk(quick, {.key = "k"});
  size_t most = 0;
  for (int i = 0; i < 1000; ++i) {
    Put("k", std::string(1000, 'x'));
    Run();
    most = std::max(most, slow.sink->unwritten);
  }
  EXPECT_EQ(quick.sink->responses.size(), 1000U) << "others do not wait";
  EXPECT_LT(most, 25'000U);
  EXPECT_EQ(Metric("etcd_debugging_mvcc_slow_watcher_total"), 1);
  EXPECT_GT(Metric("etcd_debugging_mvcc_pending_events_total"), 0);
  int64_t last = 1;
  while (last < 1001) {
    Drain(slow);
    Run();
    ASSERT_FALSE(Quiet(slow));
    last = ReadEventsAfter(last, slow);
  }
  Drain(slow);
  Run();
  EXPECT_EQ(Metric("etcd_debugging_mvcc_slow_watcher_total"), 0);
  EXPECT_EQ(Metric("etcd_debugging_mvcc_pending_events_total"), 0);
}

// When a client reads its watch responses, the server may send more. The thread that serves the
// stream must be woken only if it has more to send. The metrics must be updated even without a
// wake-up.
TEST_F(HubDeliveryTest, DrainWakesTheShardOnlyIfNeeded) {
  struct Counter : Executor {
    std::unique_ptr<TaskHandle> Start(std::string, Task&) override {
      struct Handle : TaskHandle {
        explicit Handle(int& n) : wakes(n) {}
        void Wake() override { ++wakes; }
        int& wakes;
      };
      return std::make_unique<Handle>(wakes);
    }
    int wakes = 0;
  };
  Counter counter;
  Start({.stream_bytes_max = 20'000});
  hub_->Start(counter);
  TestStream& s = Open();
  s.slow = true;
  CreateOk(s, {.key = "k"});
  const auto wakes_of_drain = [&] {
    counter.wakes = 0;
    EXPECT_TRUE(Drain(s));
    return counter.wakes;
  };
  Put("k");
  Run();
  EXPECT_EQ(wakes_of_drain(), 0) << "the next event will wake the shard anyway";
  EXPECT_LE(hub_->shard_task(0).NextWake(), clock_.now + std::chrono::milliseconds(100));
  RunAfter(std::chrono::milliseconds(100));
  EXPECT_EQ(Metric("etcd_debugging_mvcc_pending_events_total"), 0) << "nothing followed";
  Put("k");
  Run();
  RunAfter(std::chrono::milliseconds(100));
  EXPECT_EQ(wakes_of_drain(), 1) << "the client read after a delay";
  Run();
  EXPECT_EQ(Metric("etcd_debugging_mvcc_pending_events_total"), 0);
  Put("k", std::string(30'000, 'x'));
  Put("k");
  Run();
  EXPECT_EQ(wakes_of_drain(), 1) << "the second put waits for credit";
}

// All watch streams share one memory budget for unread responses. A client that reads only one byte
// per second must not be able to occupy that budget. Its stream must be ended.
TEST_F(HubDeliveryTest, TricklingClientIsEndedWhenTheSharedBudgetIsFull) {
  Start({.log_bytes_max = 0, .all_streams_bytes_max = 100'000});
  TestStream& drip = Open();
  TestStream& late = Open();
  drip.slow = true;
  CreateOk(drip, {.key = "k"});
  CreateOk(late, {.key = "l"});
  late.slow = true;
  Put("k", std::string(200'000, 'x'));
  Run();
  // The client `drip` reads one byte per second, so its unread data fills the shared memory budget.
  // After 8 seconds, the client `late` has unread data too. The server must end only the stream of
  // `drip`, whose data has been waiting much longer.
  for (int i = 0; i < 12; ++i) {
    if (i == 8) {
      Put("l", std::string(50'000, 'x'));
    }
    drip.sink->unwritten -= 1;
    hub_->OnDrained(drip.id, 1);
    Run();
    RunAfter(std::chrono::seconds(1));
  }
  EXPECT_EQ(drip.sink->failed, Error::kTooManyRequests);
  EXPECT_EQ(late.sink->failed, Error::kOk);
  EXPECT_EQ(Metric("mainstay_watch_streams_ended_unread_total"), 1);
  hub_->CloseStream(drip.id);
  Run();
  EXPECT_EQ(Metric("mainstay_watch_unwritten_bytes"), static_cast<double>(late.sink->unwritten));
}

TEST_F(HubDeliveryTest, SmallEventsOfManyStreamsStayWithinTheLimitWhileMemoryIsShort) {
  constexpr size_t kAllMax = 100'000;
  Start({.all_streams_bytes_max = kAllMax, .memory_is_short = [] { return true; }});
  for (int i = 0; i < 100; ++i) {
    OpenWatch({.key = "k"}).slow = true;
  }
  for (int i = 0; i < 200; ++i) {
    Put("k", "v");
    Run();
  }
  EXPECT_GT(Metric("mainstay_watch_unwritten_bytes"), 0);
  EXPECT_LT(Metric("mainstay_watch_unwritten_bytes"), kAllMax);
}

TEST_F(HubDeliveryTest, LargeEventsWaitForTheSharedBudgetWhileMemoryIsShort) {
  Start({.all_streams_bytes_max = 150'000, .memory_is_short = [] { return true; }});
  TestStream& first = Open();
  TestStream& second = Open();
  CreateOk(first, {.key = "k"});
  CreateOk(second, {.key = "l"});
  first.slow = second.slow = true;
  for (const char* key : {"k", "l"}) {
    Put(key, std::string(200'000, 'x'));
    Run();
  }
  EXPECT_EQ(second.sink->unwritten, 0U);
  // The first stream never reads, and delays the second one only briefly.
  for (int i = 0; i < 3; ++i) {
    RunAfter(std::chrono::seconds(1));
  }
  EXPECT_GT(second.sink->unwritten, 200'000U);
}

TEST_F(HubDeliveryTest, WatchersThatWaitForMemoryWhileTheyCatchUpLeaveTheHubIdle) {
  Start({.all_streams_bytes_max = 150'000, .memory_is_short = [] { return true; }});
  TestStream& first = Open();
  TestStream& second = Open();
  Put("k", std::string(200'000, 'x'));
  Run();
  for (TestStream* stream : {&first, &second}) {
    stream->slow = true;
    Create(*stream, {.key = "k", .start_revision = 1});
  }
  Run();
  EXPECT_EQ((first.sink->unwritten + second.sink->unwritten) / 200'000, 1U);
}

// All watch streams share one memory limit for responses that their clients have not read. When the
// limit is reached, the server must end some of the stalled streams with kTooManyRequests. A client
// that keeps reading must lose no events.
TEST_F(HubDeliveryTest, UnreadStreamsAreBoundedTogether) {
  constexpr size_t kAllMax = 1 << 20;
  constexpr size_t kValue = 100'000;
  Start({.log_bytes_max = 0, .all_streams_bytes_max = kAllMax});
  PutTimes(100, "k", std::string(kValue, 'x'));
  TestStream& quick = OpenWatch({.key = "k"});
  std::vector<TestStream*> unread;
  for (int i = 0; i < 50; ++i) {
    unread.push_back(&Open());
    unread.back()->slow = true;
    // Start each watch at a different revision, so that the streams share no response buffers and
    // each one uses memory of its own.
    Create(*unread.back(), {.key = "k", .start_revision = 2 + i});
    Run();
  }
  const auto held = [&] {
    size_t bytes = 0;
    for (const TestStream* stream : unread) {
      bytes += stream->sink->failed == Error::kOk ? stream->sink->unwritten : 0;
    }
    return bytes;
  };
  // The unread responses may exceed the memory limit (kAllMax) by one read of past events that was
  // already in progress. Such a read returns up to 1 MiB (chunk_bytes_max) plus one value.
  EXPECT_LE(held(), kAllMax + (1 << 20) + kValue);
  for (int i = 0; i < 20; ++i) {
    Put("k", std::string(kValue, 'y'));
    Run();
    RunAfter(std::chrono::seconds(1));
  }
  // The server must have ended only a few of the 50 streams. An ended stream keeps its unread data
  // until it is closed. If that data still counted toward the memory limit, the server would go on
  // to end the other streams too.
  size_t ended = 0;
  for (TestStream* stream : unread) {
    if (stream->sink->failed != Error::kOk) {
      EXPECT_EQ(stream->sink->failed, Error::kTooManyRequests);
      ++ended;
      hub_->CloseStream(stream->id);
    }
  }
  Run();
  EXPECT_GT(ended, 0U);
  EXPECT_LT(ended, 10U);
  EXPECT_LT(held(), kAllMax);
  EXPECT_EQ(quick.sink->failed, Error::kOk);
  EXPECT_EQ(ReadEventsAfter(101, quick), 121);
}

TEST_F(HubDeliveryTest, ASlowStreamWhoseHistoryIsCompactedIsCanceled) {
  Start({.log_bytes_max = 0, .stream_bytes_max = 1000});
  TestStream& s = Open();
  s.slow = true;
  CreateOk(s, {.key = "k"});
  for (int i = 0; i < 50; ++i) {
    Put("k", std::string(500, 'x'));
    Run();
  }
  store_.Compact(45);
  Drain(s);
  Run();
  int64_t last = 1;
  WatchResponse r;
  while (!Quiet(s)) {
    r = Next(s);
    for (const auto& e : r.events()) {
      EXPECT_EQ(e.kv().mod_revision(), ++last);
    }
  }
  EXPECT_TRUE(r.canceled());
  EXPECT_EQ(r.compact_revision(), 45);
  EXPECT_LT(last, 45);
}

TEST_F(HubDeliveryTest, FragmentsStayBelowTheLimitAndAreContiguous) {
  TestStream& s = Open({.fragment_bytes = 10'000});
  Create(s, {.key = "", .range_end = ToEnd(), .fragment = true});
  Create(s, {.key = "", .range_end = ToEnd()});
  Run();
  Next(s);
  Next(s);
  s.sink->sizes.clear();
  std::vector<Op> ops;
  for (int i = 0; i < 30; ++i) {
    ops.push_back({"k" + std::to_string(100 + i), std::string(i == 7 ? 20'000 : 1000, 'x')});
  }
  Write(ops);
  Run();
  int events = 0;
  bool more = true;
  for (size_t i = 0; more; ++i) {
    const WatchResponse r = Next(s);
    EXPECT_EQ(r.watch_id(), 0);
    EXPECT_EQ(r.header().revision(), 2);
    EXPECT_TRUE(s.sink->sizes[i] < 10'000 || r.events_size() == 1);
    events += r.events_size();
    more = r.fragment();
  }
  EXPECT_EQ(events, 30);
  const WatchResponse whole = Next(s);
  EXPECT_EQ(whole.events_size(), 30);
  EXPECT_FALSE(whole.fragment());
}

TEST_F(HubDeliveryTest, OneBigEventIsNotMarkedAsFragment) {
  TestStream& s = Open({.fragment_bytes = 1000});
  CreateOk(s, {.key = "k", .fragment = true});
  Put("k", std::string(5000, 'x'));
  Run();
  EXPECT_FALSE(Next(s).fragment());
  EXPECT_TRUE(Quiet(s));
}

TEST_F(HubDeliveryTest, DivergedStoreThatWasAheadIsReplacedAndNoRevisionIsMissed) {
  TestStream& s = OpenWatch({.key = "k"});
  const FakeStore majority = store_;
  Put("k", "only here");
  Run();
  EXPECT_THAT(Events(Next(s)), ElementsAre("PUT k@2"));
  store_ = majority;
  hub_->Reset(1);
  hub_->CancelAllAsCompacted(1);
  Run();
  EXPECT_EQ(Next(s).compact_revision(), 1);
  CreateOk(s, {.key = "k", .start_revision = 2});
  CreateOk(s, {.key = "k"});
  Put("k");
  Run();
  EXPECT_THAT(Events(Next(s)), ElementsAre("PUT k@2"));
  EXPECT_THAT(Events(Next(s)), ElementsAre("PUT k@2"));
}

TEST_F(HubDeliveryTest, StreamsEndOnlyAfterTheirLastResponseIsRead) {
  TestStream& quick = Open();
  TestStream& slow = Open();
  CreateOk(quick, {.key = "k"});
  CreateOk(slow, {.key = "k"});
  slow.slow = true;
  hub_->CancelAllAsCompacted(1);
  hub_->EndAllStreams(Error::kStoreFault);
  Create(slow, {.key = "k"});
  Run();
  Put("k");
  Run();
  hub_->CheckInvariants();
  EXPECT_EQ(quick.sink->failed, Error::kStoreFault);
  EXPECT_EQ(slow.sink->failed, Error::kOk);
  EXPECT_EQ(Next(slow).compact_revision(), 1);
  Drain(slow);
  Run();
  EXPECT_EQ(slow.sink->failed, Error::kStoreFault);
  EXPECT_TRUE(Quiet(slow));
}

TEST_F(HubDeliveryTest, BusyWatcherDoesNotStarveOthersOnItsStream) {
  for (int i = 0; i < 1000; ++i) {
    store_.Write({{"wide", std::string(200, 'x')}});
  }
  Start({.stream_bytes_max = 1000, .chunk_revisions_max = 10});
  TestStream& s = Open();
  s.slow = true;
  Create(s, {.key = "wide", .start_revision = 2});
  Create(s, {.key = "narrow"});
  Run();
  Put("narrow");
  Run();
  for (int round = 0; round < 4; ++round) {
    Drain(s);
    Run();
  }
  EXPECT_TRUE(std::any_of(s.sink->responses.begin(), s.sink->responses.end(),
                          [](const auto& r) { return r.watch_id() == 1 && r.events_size() == 1; }));
}

TEST_F(HubDeliveryTest, WatchersAtDifferentRevisionsShareHistoryReads) {
  constexpr int kChunks = 200, kWatchers = 40;
  for (int i = 0; i < 10 * kChunks; ++i) {
    store_.Write({{"k", "v"}});
  }
  Start({.chunk_revisions_max = 10});
  TestStream& s = Open();
  for (int i = 0; i < kWatchers; ++i) {
    Create(s, {.key = "other", .start_revision = 2 + i * 10 * kChunks / kWatchers});
  }
  Run();
  EXPECT_EQ(Metric("etcd_debugging_mvcc_slow_watcher_total"), 0);
  EXPECT_LE(store_.reads, 2 * kChunks);
}

// Simulates the installation of a snapshot from the leader. Existing watches must continue without
// a repeated or missing event.
TEST_F(HubDeliveryTest, ResetContinuesWithoutRepeatOrGap) {
  TestStream& s = OpenWatch({.key = "k"});
  Create(s, {.key = "k", .start_revision = 5000});
  Put("k");
  Run();
  for (int i = 0; i < 2000; ++i) {
    store_.Write({{"k", "v"}});  // Bypass the watch hub, as writes that arrive in a snapshot do.
  }
  hub_->Reset(store_.revision());
  Run();
  Put("k");
  Run();
  EXPECT_EQ(ReadEventsAfter(1, s), 2003);
  store_.Compact(2003);
  for (int i = 0; i < 10; ++i) {
    store_.Write({{"k", "v"}});
  }
  store_.Compact(2010);
  hub_->Reset(store_.revision());
  Run();
  const WatchResponse r = Next(s);
  EXPECT_TRUE(r.canceled());
  EXPECT_EQ(r.compact_revision(), 2010);
  EXPECT_TRUE(Quiet(s));
}

TEST_F(HubDeliveryTest, HistoryIsReadOnThePoolWhileOtherWatchersContinue) {
  FakePool pool;
  Start({.log_bytes_max = 0}, &pool);
  PutTimes(10, "k");
  TestStream& s = Open();
  TestStream& live = OpenWatch({.key = "k"});
  pool.full = true;
  CreateOk(s, {.key = "k", .start_revision = 2});
  EXPECT_TRUE(Quiet(s));
  pool.full = false;
  EXPECT_LE(hub_->shard_task(0).NextWake(), clock_.now + std::chrono::milliseconds(10));
  RunAfter(std::chrono::milliseconds(10));
  ASSERT_EQ(pool.pending.size(), 1U);
  Put("k");
  Run();
  EXPECT_THAT(Events(Next(live)), ElementsAre("PUT k@12"));
  EXPECT_TRUE(Quiet(s));
  while (pool.RunOne()) {
    Run();
  }
  EXPECT_EQ(ReadEventsAfter(1, s), 12);
}

TEST_F(HubDeliveryTest, HistoryReadMayOutliveItsWatcher) {
  FakePool pool;
  Start({.log_bytes_max = 0}, &pool);
  Put("k");
  Put("k");
  TestStream& s = OpenWatch({.key = "k", .start_revision = 2});
  hub_->CloseStream(s.id);
  s.slow = true;
  Run();
  EXPECT_TRUE(pool.RunOne());
  Run();
  EXPECT_TRUE(Quiet(s));
  OpenWatch({.key = "k", .start_revision = 2});
  hub_ = nullptr;
  EXPECT_TRUE(pool.RunOne()) << "and the hub may be gone too";
}

TEST_F(HubDeliveryTest, ReadIsRetriedIfTheStoreIsBehind) {
  Start({.log_bytes_max = 0});
  Put("k");
  Put("k");
  store_.set_visible(1);
  TestStream& s = OpenWatch({.key = "k", .start_revision = 2});
  EXPECT_TRUE(Quiet(s));
  store_.set_visible(INT64_MAX);
  RunAfter(std::chrono::milliseconds(10));
  EXPECT_THAT(Events(Next(s)), ElementsAre("PUT k@2", "PUT k@3"));
}

TEST_F(HubDeliveryTest, AWatcherContinuesWhenHistoryCanBeReadAgain) {
  Start({.log_bytes_max = 0});
  Put("k");
  Put("k");
  store_.fail = Error::kInternal;
  TestStream& s = OpenWatch({.key = "k", .start_revision = 2});
  EXPECT_TRUE(Quiet(s));
  store_.fail = Error::kOk;
  RunAfter(std::chrono::seconds(1));
  EXPECT_THAT(Events(Next(s)), ElementsAre("PUT k@2", "PUT k@3"));
}

TEST_F(HubDeliveryTest, UnreadableHistoryEndsTheStream) {
  Start({.log_bytes_max = 0});
  Put("k");
  Put("k");
  store_.fail = Error::kCorrupt;
  TestStream& s = Open();
  TestStream& other = OpenWatch({.key = "k"});
  Create(s, {.key = "k", .start_revision = 2});
  Run();
  EXPECT_EQ(s.sink->failed, Error::kCorrupt);
  Put("k");
  Run();
  EXPECT_EQ(Next(other).events_size(), 1);
}

TEST_F(HubDeliveryTest, FarBehindWatcherDoesNotDelayANearlySyncedOne) {
  Start({.log_bytes_max = 0, .chunk_revisions_max = 10});
  PutTimes(5000, "k");
  TestStream& far = Open();
  TestStream& near = Open();
  Create(far, {.key = "k", .start_revision = 2});
  Create(near, {.key = "k", .start_revision = 4990});
  for (int i = 0; i < 20; ++i) {
    hub_->shard_task(0).RunOnce();
  }
  int events = 0;
  for (const WatchResponse& r : near.sink->responses) {
    events += r.events_size();
  }
  EXPECT_EQ(events, 12) << "after a few steps, not after 500";
}

TEST_F(HubDeliveryTest, ManyUnsyncedWatchersShareChunks) {
  Start({.log_bytes_max = 0});
  for (int i = 0; i < 3000; ++i) {
    Put("k" + std::to_string(i % 3000));
  }
  TestStream& s = Open();
  for (int i = 0; i < 3000; ++i) {
    Create(s, {.key = "k" + std::to_string(i), .start_revision = 2});
  }
  Run();
  size_t events = 0;
  while (!Quiet(s)) {
    events += static_cast<size_t>(Next(s).events_size());
  }
  EXPECT_EQ(events, 3000U);
  EXPECT_LT(store_.reads, 10);
}

TEST_F(HubDeliveryTest, ThreadsOfTheExecutorDeliver) {
  auto executor = NewThreadExecutor(SystemClock());
  Start({.shards = 2});
  struct CountingSink : StreamSink {
    void Send(BufferChain body) override {
      bytes.fetch_add(body.size());
      messages.fetch_add(1);
      messages.notify_all();
    }
    void Fail(Error) override {}
    std::atomic<size_t> bytes{0};
    std::atomic<int> messages{0};
  };
  auto a = std::make_shared<CountingSink>();
  auto b = std::make_shared<CountingSink>();
  const StreamId first = *hub_->OpenStream(a);
  hub_->Start(*executor);
  const StreamId second = *hub_->OpenStream(b);
  ASSERT_TRUE(hub_->Create(first, {.key = "k"}));
  ASSERT_TRUE(hub_->Create(second, {.key = "k"}));
  a->messages.wait(0);
  b->messages.wait(0);
  Put("k");
  a->messages.wait(1);
  b->messages.wait(1);
  hub_->OnDrained(first, a->bytes);
  hub_->CloseStream(first);
  hub_->CloseStream(second);
  hub_ = nullptr;
  EXPECT_EQ(a->messages, 2);
}

}  // namespace
}  // namespace mainstay::watch
