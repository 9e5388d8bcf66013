// Tests watch progress notifications, both requested (manual) and periodic. A notification must
// never overtake an event at or below its revision.
#include "tests/unit/store/watch/harness.h"

namespace mainstay::watch {
namespace {

using std::chrono::milliseconds;
using std::chrono::minutes;

class HubProgressTest : public HubFixture {
 protected:
  HubProgressTest() { Start(); }
};

TEST_F(HubProgressTest, ManualRequestGetsOneResponseForTheWholeStream) {
  Put("x");
  TestStream& s = OpenWatch({.key = "k"});
  CreateOk(s, {.key = "l"});
  Progress(s);
  Run();
  const WatchResponse r = Next(s);
  EXPECT_TRUE(IsProgress(r));
  EXPECT_EQ(r.watch_id(), -1);
  EXPECT_EQ(r.header().revision(), 2);
  EXPECT_TRUE(Quiet(s)) << "one for all watchers";
}

TEST_F(HubProgressTest, ManualRequestWithoutWatchersGetsNoResponse) {
  TestStream& s = Open();
  Progress(s);
  Run();
  CreateOk(s, {.key = "k"});
  EXPECT_TRUE(Quiet(s));
}

// A progress notification must arrive after all events up to its revision (etcd-io/etcd#15220).
TEST_F(HubProgressTest, ManualNeverOvertakesEvents) {
  Start({.log_bytes_max = 20'000});
  for (int i = 0; i < 5000; ++i) {
    Put("k" + std::to_string(i));
  }
  TestStream& s = Open();
  s.slow = true;
  Create(s, {.key = "", .range_end = ToEnd(), .start_revision = 1});
  Progress(s);
  int64_t last = 1;
  int notifications = 0;
  for (int i = 0; i < 2000; ++i) {
    Put("w");
    if (i % 40 == 0) {
      Progress(s);
    }
    hub_->shard_task(0).RunOnce();
    if (i % 3 == 0) {
      Drain(s);
    }
    while (!Quiet(s)) {
      const WatchResponse r = Next(s);
      for (const auto& e : r.events()) {
        ASSERT_EQ(e.kv().mod_revision(), ++last);
      }
      if (IsProgress(r)) {
        ++notifications;
        ASSERT_EQ(r.watch_id(), -1);
        ASSERT_EQ(r.header().revision(), last);
      }
      ASSERT_NE(r.header().revision(), 0);
    }
  }
  EXPECT_GT(notifications, 0);
  EXPECT_EQ(last, store_.revision());
}

// A progress request must get a response even if the watch has never had an event
// (etcd-io/etcd#17507).
TEST_F(HubProgressTest, RespondsWithoutAnyMatchingEvent) {
  Start({.log_bytes_max = 0});
  PutTimes(3000, "other");
  for (const int64_t start : {store_.revision(), int64_t{2}, int64_t{0}}) {
    TestStream& s = Open();
    Create(s, {.key = "quiet", .start_revision = start});
    Progress(s);
    Put("other");
    Run();
    EXPECT_TRUE(Next(s).created());
    const WatchResponse r = Next(s);
    EXPECT_TRUE(IsProgress(r));
    EXPECT_GE(r.header().revision(), store_.revision() - 1);
  }
}

TEST_F(HubProgressTest, ManualWaitsUntilAllAreSyncedThenRespondsOnce) {
  FakePool pool;
  Start({.log_bytes_max = 0}, &pool);
  Put("k");
  Put("k");
  TestStream& s = OpenWatch({.key = "k"});
  CreateOk(s, {.key = "k", .start_revision = 2});
  Progress(s);
  Progress(s);
  Run();
  EXPECT_TRUE(Quiet(s));
  while (pool.RunOne()) {
    Run();
  }
  EXPECT_EQ(Next(s).events_size(), 2);
  EXPECT_TRUE(IsProgress(Next(s)));
  EXPECT_TRUE(Quiet(s));
}

TEST_F(HubProgressTest, FutureStartRevisionBlocksManualAndPeriodicProgress) {
  Start({.progress_interval = minutes(1)});
  TestStream& s = OpenWatch({.key = "k", .start_revision = 4, .progress_notify = true});
  CreateOk(s, {.key = "k", .progress_notify = true});
  Progress(s);
  Run();
  EXPECT_TRUE(Quiet(s));
  RunAfter(minutes(2));
  EXPECT_EQ(Next(s).watch_id(), 1) << "periodic notifications are decided per watcher";
  EXPECT_TRUE(Quiet(s));
  Put("x");
  Put("x");
  Run();
  EXPECT_TRUE(Quiet(s));
  Put("x");
  Run();
  const WatchResponse r = Next(s);
  EXPECT_EQ(r.watch_id(), -1);
  EXPECT_EQ(r.header().revision(), 4);
  RunAfter(minutes(2));
  EXPECT_EQ(Next(s).watch_id() + Next(s).watch_id(), 1);
}

TEST_F(HubProgressTest, CancelingTheFutureWatcherUnblocks) {
  TestStream& s = OpenWatch({.key = "k"});
  CreateOk(s, {.key = "k", .start_revision = 100});
  Progress(s);
  Run();
  EXPECT_TRUE(Quiet(s));
  Cancel(s, 1);
  Run();
  EXPECT_TRUE(Next(s).canceled());
  EXPECT_TRUE(IsProgress(Next(s)));
}

// A watch with prev_kv may have to read each previous value from disk. Under steady writes, such a
// watch is almost always slightly behind the store. It must still get the progress notifications
// that it requests, because kube-apiserver's consistent reads wait for them.
TEST_F(HubProgressTest, SteadyWritesDoNotStarveManualProgress) {
  FakePool pool;
  live_prev_ = false;
  Start({}, &pool);
  TestStream& s = OpenWatch({.key = "k", .prev_kv = true});
  Put("k");
  int64_t last = 1;
  int notifications = 0;
  for (int i = 0; i < 100; ++i) {
    const int64_t requested_at = store_.revision();
    Put("k");
    Progress(s);
    Run();
    Put("k");
    Run();
    pool.RunOne();
    Run();
    while (!Quiet(s)) {
      const WatchResponse r = Next(s);
      for (const auto& e : r.events()) {
        EXPECT_EQ(e.kv().mod_revision(), ++last);
      }
      if (IsProgress(r)) {
        ++notifications;
        EXPECT_EQ(r.header().revision(), last);
        EXPECT_GE(r.header().revision(), requested_at - 3);
      }
    }
  }
  EXPECT_GT(notifications, 30);
}

// A stream must still respond to progress requests after one of its watches was canceled because of
// a compaction. etcd stops responding in this case.
TEST_F(HubProgressTest, AWatchCanceledByCompactionDoesNotMuteTheStream) {
  PutTimes(10, "k");
  store_.Compact(8);
  TestStream& s = OpenWatch({.key = "k", .start_revision = 3});
  EXPECT_TRUE(Next(s).canceled());
  CreateOk(s, {.key = "k"});
  Progress(s);
  Run();
  EXPECT_TRUE(IsProgress(Next(s)));
}

// Tests the notifications that follow the response to a progress request.
class HubFollowUpTest : public HubProgressTest {
 protected:
  // Opens a stream with `watchers` watchers of "k" that set progress_notify, and requests progress.
  TestStream& OpenAndRequest(int watchers = 1, uint64_t owner = 0) {
    TestStream& s = Open({.owner = owner});
    for (int i = 0; i < watchers; ++i) {
      CreateOk(s, {.key = "k", .progress_notify = true, .prev_kv = true});
    }
    Request(s);
    return s;
  }
  void Request(TestStream& s) {
    Progress(s);
    Run();
    EXPECT_EQ(Next(s).watch_id(), -1);
  }
  // Writes `key` after `pause`, and lets the hub work.
  void PutAfter(milliseconds pause, const std::string& key) {
    Advance(pause);
    Put(key);
    Run();
  }
  // Consumes the next response, which must notify watcher 0 of the current revision.
  void ExpectFollowUp(TestStream& s) {
    const WatchResponse r = Next(s);
    EXPECT_TRUE(IsProgress(r));
    EXPECT_EQ(r.watch_id(), 0);
    EXPECT_EQ(r.header().revision(), store_.revision());
  }
  std::chrono::nanoseconds UntilWake() { return hub_->shard_task(0).NextWake() - clock_.now; }
};

TEST_F(HubFollowUpTest, ReportsOtherKeysWritesUntilTheApiServerMayRequestAgain) {
  TestStream& s = OpenAndRequest();
  for (int i = 0; i < 11; ++i) {
    PutAfter(milliseconds(10), "other");
    ExpectFollowUp(s);
  }
  PutAfter(milliseconds(11), "other");
  EXPECT_TRUE(Quiet(s));
  Request(s);
  PutAfter(milliseconds(100), "other");
  ExpectFollowUp(s);
}

TEST_F(HubFollowUpTest, NeedsBothARequestAndProgressNotify) {
  TestStream& never_asks = OpenWatch({.key = "k", .progress_notify = true});
  TestStream& asks = OpenWatch({.key = "k", .progress_notify = true});
  CreateOk(asks, {.key = "k"});
  Request(asks);
  PutAfter(milliseconds(0), "other");
  ExpectFollowUp(asks);
  EXPECT_TRUE(Quiet(asks));
  EXPECT_TRUE(Quiet(never_asks));
}

TEST_F(HubFollowUpTest, CanBeTurnedOff) {
  Start({.follow_ups = false});
  TestStream& s = OpenAndRequest();
  PutAfter(milliseconds(10), "other");
  EXPECT_TRUE(Quiet(s));
}

TEST_F(HubFollowUpTest, AnEventMakesTheNotificationUnnecessary) {
  TestStream& s = OpenAndRequest();
  PutAfter(milliseconds(0), "k");
  EXPECT_EQ(Next(s).events_size(), 1);
  EXPECT_TRUE(Quiet(s));
}

TEST_F(HubFollowUpTest, AFilteredEventIsReportedAsProgress) {
  TestStream& s = OpenWatch({.key = "k", .progress_notify = true, .no_put = true});
  Request(s);
  PutAfter(milliseconds(0), "k");
  ExpectFollowUp(s);
}

TEST_F(HubFollowUpTest, ABurstEndsWithOneNotificationAndLeavesNoTimer) {
  TestStream& s = OpenAndRequest();
  EXPECT_GE(UntilWake(), milliseconds(100));
  PutAfter(milliseconds(0), "other");
  ExpectFollowUp(s);
  for (int i = 0; i < 50; ++i) {
    PutAfter(milliseconds(0), "other");
  }
  EXPECT_TRUE(Quiet(s));
  EXPECT_EQ(UntilWake(), milliseconds(2));
  RunAfter(milliseconds(2));
  ExpectFollowUp(s);
  EXPECT_TRUE(Quiet(s));
  EXPECT_GE(UntilWake(), milliseconds(100));
}

TEST_F(HubFollowUpTest, AllStreamsShareOneRateLimit) {
  for (int i = 0; i < 10; ++i) {
    OpenAndRequest(4);
  }
  for (int i = 0; i < 100; ++i) {
    PutAfter(milliseconds(1), "other");
  }
  for (const auto& s : streams_) {
    EXPECT_EQ(s->sink->responses.size(), 20U) << "200 in 100 ms, in equal shares";
  }
}

TEST_F(HubFollowUpTest, AHugeStreamGetsNoneAndDelaysNoOtherStream) {
  TestStream& huge = OpenAndRequest(129);
  TestStream& s = OpenAndRequest();
  for (int i = 0; i < 3; ++i) {
    PutAfter(milliseconds(2), "other");
    ExpectFollowUp(s);
  }
  EXPECT_TRUE(Quiet(huge));
}

TEST_F(HubFollowUpTest, WaitsForAnEventThatIsReadFromTheStore) {
  FakePool pool;
  live_prev_ = false;
  Start({}, &pool);
  Put("k");
  TestStream& s = OpenAndRequest();
  PutAfter(milliseconds(2), "k");
  PutAfter(milliseconds(2), "other");
  EXPECT_TRUE(Quiet(s));
  while (pool.RunOne()) {
    Run();
  }
  EXPECT_EQ(Next(s).events_size(), 1);
  RunAfter(UntilWake());
  ExpectFollowUp(s);
}

TEST_F(HubFollowUpTest, WaitsWhileTheClientDoesNotRead) {
  Start({.stream_bytes_max = 1000});
  TestStream& s = OpenAndRequest();
  s.slow = true;
  Put("k", std::string(2000, 'v'));
  PutAfter(milliseconds(2), "other");
  EXPECT_EQ(Next(s).events_size(), 1);
  EXPECT_TRUE(Quiet(s));
  Drain(s);
  RunAfter(UntilWake());
  ExpectFollowUp(s);
}

// Tests the notifications that follow a client's read of the current revision.
class HubRevisionReadTest : public HubFollowUpTest {
 protected:
  // Like OpenAndRequest(), but also waits until the stream takes no part in the rounds.
  TestStream& OpenCache(uint64_t owner, int watchers = 1) {
    TestStream& s = OpenAndRequest(watchers, owner);
    Advance(milliseconds(121));
    return s;
  }
  void Read(uint64_t owner) {
    hub_->OnRevisionRead(owner, store_.revision());
    Run();
  }
  // Lets owner 1 read a new revision, and request progress on `s` after `delay`. Returns true if
  // the next write is then reported without a read.
  bool RequestStartsRounds(TestStream& s, milliseconds delay) {
    PutAfter(milliseconds(121), "other");
    Read(1);
    ExpectFollowUp(s);
    Advance(delay);
    Request(s);
    PutAfter(milliseconds(10), "other");
    if (Quiet(s)) {
      return false;
    }
    ExpectFollowUp(s);
    return true;
  }
};

TEST_F(HubRevisionReadTest, NotifiesOnlyTheReaderAndHasNoSharedLimit) {
  for (uint64_t owner = 0; owner < 100; ++owner) {
    OpenCache(owner);
  }
  for (uint64_t read = 0; read < 300; ++read) {
    PutAfter(milliseconds(0), "other");
    Read(read % 100);
    ExpectFollowUp(*streams_[read % 100]);
  }
  for (const auto& s : streams_) {
    EXPECT_TRUE(Quiet(*s));
  }
}

TEST_F(HubRevisionReadTest, AKnownRevisionCausesNoWork) {
  TestStream& s = OpenCache(1);
  for (int i = 0; i < 2; ++i) {
    hub_->OnRevisionRead(1, store_.revision());
    EXPECT_FALSE(hub_->shard_task(0).RunOnce());
    PutAfter(milliseconds(0), "other");
    Read(1);
    ExpectFollowUp(s);
    Run();
  }
}

TEST_F(HubRevisionReadTest, AnEventMakesTheNotificationUnnecessary) {
  TestStream& s = OpenCache(1);
  Put("k");
  Read(1);
  EXPECT_EQ(Next(s).events_size(), 1);
  EXPECT_TRUE(Quiet(s));
}

TEST_F(HubRevisionReadTest, ReadsThatWaitTogetherShareOneNotification) {
  TestStream& s = OpenCache(1);
  for (int i = 0; i < 50; ++i) {
    Put("other");
    hub_->OnRevisionRead(1, store_.revision());
  }
  Run();
  ExpectFollowUp(s);
  EXPECT_TRUE(Quiet(s));
}

TEST_F(HubRevisionReadTest, NeedsAnEarlierRequestAndFewWatchers) {
  TestStream& never_asks = Open({.owner = 1});
  CreateOk(never_asks, {.key = "k", .progress_notify = true});
  TestStream& crowded = OpenCache(2, 5);
  Put("other");
  Read(1);
  Read(2);
  EXPECT_TRUE(Quiet(never_asks));
  EXPECT_TRUE(Quiet(crowded));
}

TEST_F(HubRevisionReadTest, CanBeTurnedOff) {
  Start({.follow_ups = false});
  TestStream& s = OpenCache(1);
  Put("other");
  Read(1);
  EXPECT_TRUE(Quiet(s));
}

TEST_F(HubRevisionReadTest, NotifiesOnlyTheOwnersStreamThatAskedLast) {
  TestStream& first = OpenCache(1);
  TestStream& second = OpenCache(1);
  TestStream& last = OpenCache(1);
  hub_->CloseStream(first.id);
  PutAfter(milliseconds(0), "other");
  Read(1);
  ExpectFollowUp(last);
  EXPECT_TRUE(Quiet(second));

  Put("other");
  hub_->OnRevisionRead(1, store_.revision());
  hub_->CloseStream(last.id);
  Run();
  EXPECT_TRUE(Quiet(last));
  EXPECT_TRUE(Quiet(second));
}

TEST_F(HubRevisionReadTest, ABlockedStreamIsNotifiedOnceItsClientReads) {
  Start({.stream_bytes_max = 1000});
  TestStream& s = OpenCache(1);
  s.slow = true;
  Put("k", std::string(2000, 'v'));
  PutAfter(milliseconds(2), "other");
  Read(1);
  EXPECT_EQ(Next(s).events_size(), 1);
  EXPECT_TRUE(Quiet(s));
  Drain(s);
  RunAfter(UntilWake());
  ExpectFollowUp(s);
}

TEST_F(HubRevisionReadTest, RoundsRunOnlyWhileReadsSeemToGoToOtherMembers) {
  TestStream& s = OpenCache(1);
  EXPECT_FALSE(RequestStartsRounds(s, milliseconds(1)));
  EXPECT_TRUE(RequestStartsRounds(s, milliseconds(5)));
  EXPECT_FALSE(RequestStartsRounds(s, milliseconds(1))) << "a small delay is soon forgotten";

  EXPECT_TRUE(RequestStartsRounds(s, minutes(1)));
  int requests = 1;
  while (requests < 1000 && RequestStartsRounds(s, milliseconds(0))) {
    ++requests;
  }
  EXPECT_EQ(requests, 40) << "120 ms at most are remembered, and each request pays off 3 ms";
}

TEST_F(HubRevisionReadTest, OtherMembersAreAskedOnlyAfterLateRequestsAndOnceASecond) {
  TestStream& s = OpenCache(1);
  EXPECT_EQ(others_.wanted, std::vector{TopicOf(0, "k")});
  EXPECT_TRUE(RequestStartsRounds(s, milliseconds(5)));
  Advance(minutes(1));
  EXPECT_FALSE(RequestStartsRounds(s, milliseconds(0)));
  EXPECT_EQ(others_.wanted.size(), 1u);
  EXPECT_TRUE(RequestStartsRounds(s, milliseconds(5)));
  EXPECT_EQ(others_.wanted.size(), 2u);
}

TEST_F(HubRevisionReadTest, AReadElsewhereIsFollowedUpOnceItsRevisionHasArrived) {
  TestStream& s = OpenCache(1);
  Put("other");
  hub_->OnReadsElsewhere({{TopicOf(1, "k"), store_.revision()},
                          {TopicOf(0, "l"), store_.revision()},
                          {TopicOf(0, "k/"), store_.revision() + 1}});
  Run();
  EXPECT_TRUE(Quiet(s));
  PutAfter(milliseconds(0), "other");
  ExpectFollowUp(s);
  PutAfter(milliseconds(10), "other");
  EXPECT_TRUE(Quiet(s));

  hub_->OnReadsElsewhere({{TopicOf(0, "k"), store_.revision() + 1}});
  hub_->CloseStream(s.id);
  hub_->OnReadsElsewhere({{TopicOf(0, "k"), store_.revision()}});
  Run();
  PutAfter(milliseconds(0), "other");
  EXPECT_TRUE(Quiet(s));
}

TEST_F(HubRevisionReadTest, RoundsRunOnlyWhileSomeReadsElsewhereAreNotPassedOn) {
  TestStream& s = OpenAndRequest(1, 1);
  hub_->OnReadsElsewhere({{TopicOf(0, "k"), store_.revision()}});
  Run();
  PutAfter(milliseconds(10), "other");
  EXPECT_TRUE(Quiet(s));
  EXPECT_FALSE(RequestStartsRounds(s, milliseconds(15)));

  // The request overtakes its read.
  Advance(minutes(1));
  Request(s);
  Advance(milliseconds(15));
  hub_->OnReadsElsewhere({{TopicOf(0, "k"), store_.revision()}});
  Run();
  PutAfter(milliseconds(10), "other");
  EXPECT_TRUE(Quiet(s));

  // A third member passes nothing on, for example because it runs etcd.
  EXPECT_TRUE(RequestStartsRounds(s, minutes(1)));
  Advance(milliseconds(15));
  hub_->OnReadsElsewhere({{TopicOf(0, "k"), store_.revision()}});
  Run();
  EXPECT_TRUE(RequestStartsRounds(s, milliseconds(0)));
}

TEST_F(HubProgressTest, PeriodicComesPerWatcherWithJitterWhenIdle) {
  Start({.progress_interval = minutes(10)});
  TestStream& s = OpenWatch({.key = "k", .progress_notify = true});
  CreateOk(s, {.key = "k"});
  Put("x");
  RunAfter(minutes(10) - milliseconds(1));
  EXPECT_TRUE(Quiet(s));
  // Advance one more minute, because random jitter can add up to 10% to the ten-minute interval.
  RunAfter(minutes(1) + milliseconds(1));
  const WatchResponse r = Next(s);
  EXPECT_TRUE(IsProgress(r));
  EXPECT_EQ(r.watch_id(), 0);
  EXPECT_EQ(r.header().revision(), 2);
  EXPECT_TRUE(Quiet(s));
}

TEST_F(HubProgressTest, PeriodicIsSkippedAfterEventsSinceTheLastTick) {
  Start({.progress_interval = minutes(10)});
  TestStream& s = OpenWatch({.key = "k", .progress_notify = true});
  Put("k");
  Run();
  EXPECT_EQ(Next(s).events_size(), 1);
  RunAfter(minutes(11));
  EXPECT_TRUE(Quiet(s));
  RunAfter(minutes(11));
  EXPECT_TRUE(IsProgress(Next(s)));
}

TEST_F(HubProgressTest, JitterSpreadsStreams) {
  Start({.progress_interval = minutes(10)});
  for (int i = 0; i < 100; ++i) {
    CreateOk(Open(), {.key = "k", .progress_notify = true});
  }
  int steps_with_some = 0;
  size_t total = 0;
  Advance(minutes(10));
  for (int i = 0; i <= 60; ++i) {
    Run();
    size_t now = 0;
    for (const auto& s : streams_) {
      now += s->sink->responses.size();
    }
    steps_with_some += now > total ? 1 : 0;
    total = now;
    Advance(std::chrono::seconds(1));
  }
  EXPECT_EQ(total, 100U);
  EXPECT_GT(steps_with_some, 20);
}

TEST_F(HubProgressTest, ZeroIntervalIsTenMinutes) {
  Start({.progress_interval = milliseconds(0)});
  TestStream& s = OpenWatch({.key = "k", .progress_notify = true});
  RunAfter(minutes(10) - milliseconds(1));
  EXPECT_TRUE(Quiet(s));
  RunAfter(minutes(1) + milliseconds(1));
  EXPECT_TRUE(IsProgress(Next(s)));
}

TEST_F(HubProgressTest, IntervalHasAFloor) {
  Start({.progress_interval = milliseconds(1)});
  TestStream& s = OpenWatch({.key = "k", .progress_notify = true});
  RunAfter(milliseconds(99));
  EXPECT_TRUE(Quiet(s));
  EXPECT_GE(hub_->shard_task(0).NextWake(), clock_.now + milliseconds(1));
  RunAfter(milliseconds(12));
  EXPECT_TRUE(IsProgress(Next(s)));
}

}  // namespace
}  // namespace mainstay::watch
