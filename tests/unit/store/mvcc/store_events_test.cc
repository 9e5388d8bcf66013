// Tests the watch events that a write produces, and those that are read from the history.
#include <gtest/gtest.h>

#include "base/common/coding.h"
#include "base/common/limits.h"
#include "tests/unit/store/mvcc/store_fixture.h"

namespace mainstay::mvcc {
namespace {

TEST_F(StoreTest, AReadOfTheHistoryEndsWithTheRevisionThatReachesALimit) {
  for (int i = 0; i < 5; ++i) {
    Put("k", "v");
  }
  const size_t kv_bytes = store_->View().Get("k", 2)->size();
  const auto last_read = [&](size_t bytes_max, size_t revisions_max, bool prev_kv = false) {
    return (*store_->View().ReadHistory(3, 100, bytes_max, revisions_max, prev_kv))->last_revision;
  };
  EXPECT_EQ(last_read(SIZE_MAX, SIZE_MAX), 6);
  EXPECT_EQ(last_read(SIZE_MAX, 2), 4);
  EXPECT_EQ(last_read(0, SIZE_MAX), 3);
  EXPECT_EQ(last_read(2 * kv_bytes, SIZE_MAX), 4);
  EXPECT_EQ(last_read(2 * kv_bytes, SIZE_MAX, /*prev_kv=*/true), 3);
}

class StoreEventsTest : public StoreTest {
 protected:
  // Returns text such as "3: k=new@3 after 2 (k=old@2), delete j=@3 after 1; ".
  static std::string Describe(const std::vector<EventBatch>& batches) {
    const auto describe = [](const Buffer& kv) {
      Record r;
      EXPECT_TRUE(DecodeRecord(kv.view(), &r));
      return std::string(r.key) + "=" + std::string(r.value) + "@" + std::to_string(r.mod_revision);
    };
    std::string out;
    for (const EventBatch& batch : batches) {
      out += std::to_string(batch.revision) + ":";
      for (const Event& event : batch.events) {
        EXPECT_TRUE(describe(event.kv).starts_with(std::string(event.key) + "="));
        out += &event == batch.events.data() ? " " : ", ";
        out += event.type == Event::Type::kDelete ? "delete " : "";
        out += event.is_create ? "create " : "";
        out += describe(event.kv);
        out += event.prev_revision != 0 ? " after " + std::to_string(event.prev_revision) : "";
        out += event.prev_kv.empty() ? "" : " (" + describe(event.prev_kv) + ")";
      }
      out += "; ";
    }
    return out;
  }
  StatusOr<ErrorOr<ReadView::History>> TryRead(int64_t from,
                                               bool prev_kv,
                                               const RevisionPart& part = {}) {
    return store_->View().ReadHistory(from, INT64_MAX, SIZE_MAX, SIZE_MAX, prev_kv, part);
  }
  ReadView::History Read(int64_t from, bool prev_kv, const RevisionPart& part = {}) {
    return *TryRead(from, prev_kv, part).value();
  }
  // Returns the size of `event` as a field of a WatchResponse.
  static size_t EncodedBytes(const Event& event) {
    std::string message, response;
    AppendVarintField(&message, field::event::kType, static_cast<uint64_t>(event.type));
    AppendBytesField(&message, field::event::kKv, event.kv.view());
    if (!event.prev_kv.empty()) {
      AppendBytesField(&message, field::event::kPrevKv, event.prev_kv.view());
    }
    AppendBytesField(&response, field::watch_response::kEvents, message);
    return response.size();
  }
  // Writes the revisions 2 to 5. Revision 4 has five events, which are not in key order.
  void WriteLargeRevision() {
    Put("b", "old");
    Put("y", "old");
    TxnRequest txn;
    txn.success.push_back({PutRequest{.key = "z"}});
    txn.success.push_back({PutRequest{.key = "m"}});
    txn.success.push_back({DeleteRangeRequest{.key = "y"}});
    txn.success.push_back({PutRequest{.key = "b", .value = "new"}});
    txn.success.push_back({PutRequest{.key = "n"}});
    ASSERT_TRUE(store_->Txn(txn, context_).ok());
    Put("last", "");
  }
  // Returns how many of the events that were published since the last call have a prev_kv.
  int TakeEventsWithPreviousValue() {
    int count = 0;
    for (const EventBatch& batch : std::exchange(events_, {})) {
      for (const Event& event : batch.events) {
        count += event.prev_kv.empty() ? 0 : 1;
      }
    }
    return count;
  }
};

TEST_F(StoreEventsTest, WritesAndTheHistoryYieldTheSameEvents) {
  Put("a", "1");
  Put("b", "2");
  Put("a", "3");
  Delete("a", "c");
  Put("a", "4");
  const std::string expected =
      "2: create a=1@2; 3: create b=2@3; 4: a=3@4 after 2 (a=1@2); "
      "5: delete a=@5 after 4 (a=3@4), delete b=@5 after 3 (b=2@3); 6: create a=4@6; ";
  EXPECT_EQ(Describe(events_), expected);
  EXPECT_EQ(meter_.page_cache_reads, 0) << "the cache had all that was needed";
  for (int start = 0; start < 2; ++start, Reopen()) {
    EXPECT_EQ(Describe(Read(2, /*prev_kv=*/true).batches), expected);
    EXPECT_EQ(Describe(Read(5, /*prev_kv=*/false).batches),
              "5: delete a=@5 after 4, delete b=@5 after 3; 6: create a=4@6; ");
  }
}

// ---- The events of writes

TEST_F(StoreEventsTest, WritesProduceNoEventsWhileEventsAreOff) {
  store_->KeepEvents(false);
  Put("k", "1");
  Delete("k");
  store_->KeepEvents(true);
  Put("k", "2");
  EXPECT_EQ(Describe(events_), "4: create k=2@4; ");
}

TEST_F(StoreEventsTest, ABatchWithTooManyEventsProducesNoneButDeletesGetMoreRoom) {
  options_.batch_event_bytes_max = 10 * sizeof(Event);
  Reopen();
  Stage("early");
  PutMany(20);
  EXPECT_TRUE(events_.empty());
  Delete("k", "l");
  ASSERT_EQ(events_.size(), 1u);
  EXPECT_EQ(events_[0].events.size(), 20u);
}

TEST_F(StoreEventsTest, EventsCarryAllPreviousValuesThatAreCached) {
  PutMany(300);
  PutMany(300);
  EXPECT_EQ(TakeEventsWithPreviousValue(), 300);
}

TEST_F(StoreEventsTest, ABatchTakesAtMost16PreviousValuesFromThePageCache) {
  meter_.has_page_cache = true;
  PutMany(20, "old");
  Reopen();
  PutMany(20);
  EXPECT_TRUE(events_.back().events.at(15).prev_kv.view().ends_with("old"));
  EXPECT_EQ(TakeEventsWithPreviousValue(), 16);
}

TEST_F(StoreEventsTest, ABatchTakesAtMost256KiBOfPreviousValuesFromThePageCache) {
  meter_.has_page_cache = true;
  PutMany(5, std::string((64 << 10) - 17, 'v'));
  ASSERT_EQ(store_->View().LiveVersion("k1000")->bytes, 64u << 10);
  Reopen();
  PutMany(5);
  EXPECT_EQ(TakeEventsWithPreviousValue(), 4);
}

TEST_F(StoreEventsTest, AWriteEvictsThePreviousVersionWithOrWithoutEvents) {
  for (const bool keeps_events : {false, true}) {
    for (const bool deletes : {false, true}) {
      const RangeRequest old{.key = "k", .revision = Put("k", "v")};
      Reopen();
      EXPECT_EQ(Keys(old) + Keys(old), "k=v k=v ");
      EXPECT_TRUE(store_->View().CanServeFromMemory(old));
      store_->KeepEvents(keeps_events);
      deletes ? Delete("k") : Put("k", "");
      EXPECT_FALSE(store_->View().CanServeFromMemory(old)) << keeps_events << deletes;
    }
  }
}

// ---- The history

TEST_F(StoreEventsTest, ADeleteCountsTowardTheLimitWithTheKeyValueOfItsEvent) {
  Put("k", "");
  Delete("k");
  Put("k", "");
  const size_t bytes = events_[1].events[0].kv.size();
  EXPECT_EQ((*store_->View().ReadHistory(3, 4, bytes, SIZE_MAX, false))->last_revision, 3);
}

TEST_F(StoreEventsTest, AnEventAtTheCompactedRevisionHasItsPreviousValueOnlyWhileThatExists) {
  Put("k", "1");
  Compact(Put("k", "2"));
  Reopen();
  const ReadView view = store_->View();
  const auto read = [&] { return Describe(view.ReadHistory(3, 3, 1, 1, true).value()->batches); };
  EXPECT_EQ(read(), "3: k=2@3 after 2 (k=1@2); ");
  // The second read caches the previous value, and the compaction has to evict it.
  EXPECT_EQ(*view.Get("k", 2), *view.Get("k", 2));
  FinishCompaction();
  ASSERT_TRUE(CollectGarbage(*backend_, /*everything=*/true).ok());
  EXPECT_EQ(read(), "3: k=2@3 after 2; ");
  EXPECT_EQ(Describe(Read(3, /*prev_kv=*/true).batches), "3: k=2@3; ");
}

TEST_F(StoreEventsTest, ALaterEventWhosePreviousValueIsGoneCountsAsCompacted) {
  Import(5, {.key = "k", .create_revision = 2, .mod_revision = 5, .version = 2});
  EXPECT_EQ(TryRead(5, /*prev_kv=*/true)->error(), Error::kCompacted);
  EXPECT_EQ(Describe(Read(5, /*prev_kv=*/false).batches), "5: k=@5; ");
}

TEST_F(StoreEventsTest, ImportedVersionsReplaceOnlyALiveVersionOfTheirOwnGeneration) {
  Import(2, {.key = "k", .create_revision = 2, .mod_revision = 2, .version = 1});
  Import(4, {.key = "k", .create_revision = 4, .mod_revision = 4, .version = 1});
  Import(5, {.key = "k", .version = 1}, /*tombstone=*/true);
  Import(7, {.key = "k"}, /*tombstone=*/true);
  EXPECT_EQ(Describe(Read(4, /*prev_kv=*/false).batches),
            "4: create k=@4; 5: delete k=@5 after 4; 7: delete k=@7; ");
}

TEST_F(StoreEventsTest, AReadOfTheHistoryReportsEachErrorOfTheBackend) {
  Put("a", "1");
  Put("b", "1");
  Compact(Put("a", "2"));
  Put("b", "2");
  Reopen();
  ExpectEachReadErrorIsReported([&] { return TryRead(4, /*prev_kv=*/true).status(); });
  meter_.read_failure = NotFound("the record is gone");
  ExpectEachReadErrorIsReported([&] { return TryRead(5, /*prev_kv=*/true).status(); });
  meter_.garbles_records = true;
  EXPECT_TRUE(absl::IsDataLoss(TryRead(4, /*prev_kv=*/false).status()));
}

TEST_F(StoreEventsTest, ALargeKeyValueOfTheHistorySharesItsMemoryWithNoOther) {
  PutMany(2, std::string(kReferenceBytesMin - 16, 'v'));
  Reopen();
  const std::vector<Event> events = Read(2, /*prev_kv=*/false).batches.at(0).events;
  ASSERT_EQ(events.at(0).kv.size(), kReferenceBytesMin);
  EXPECT_NE(events[0].kv.view().end(), events.at(1).kv.view().begin());
}

TEST_F(StoreEventsTest, AFilterSelectsEventsByKeyAndTypeAndLeavesNoEmptyRevision) {
  WriteLargeRevision();
  const auto wanted = [](std::string_view key, Event::Type type) {
    return key == "m" || type == Event::Type::kDelete;
  };
  const ReadView::History history = Read(2, /*prev_kv=*/false, {.wanted = wanted});
  EXPECT_EQ(Describe(history.batches), "4: create m=@4, delete y=@4 after 3; ");
  EXPECT_EQ(history.last_revision, 5);
  EXPECT_EQ(
      (*store_->View().ReadHistory(2, 5, 2, SIZE_MAX, false, {.wanted = wanted}))->last_revision, 3)
      << "the keys that it skips count toward the limit";
}

TEST_F(StoreEventsTest, TheFirstPartOfARevisionDescribesTheRest) {
  WriteLargeRevision();
  for (const bool prev_kv : {false, true}) {
    const std::vector<Event> all = Read(4, prev_kv).batches.at(0).events;
    const ReadView::History first = Read(4, prev_kv, {.bytes_max = 0});
    EXPECT_EQ(Describe(first.batches), "4: create z=@4; ");
    EXPECT_EQ(first.last_revision, 3);
    EXPECT_EQ(first.rest.first_sub, 1);
    EXPECT_EQ(first.rest.min_key + first.rest.max_key, "by");
    size_t bytes = 0;
    for (const Event& event : std::span(all).subspan(1)) {
      bytes += EncodedBytes(event);
    }
    EXPECT_EQ(first.rest.encoded_bytes, bytes);
  }
}

TEST_F(StoreEventsTest, APartEndsOnceItsOwnRevisionExceedsTheLimit) {
  WriteLargeRevision();
  const size_t one_event = sizeof(Event) + store_->View().Get("z", 4)->size();
  EXPECT_EQ(Read(4, /*prev_kv=*/false, {.bytes_max = one_event - 1}).rest.first_sub, 1);
  const ReadView::History first = Read(3, /*prev_kv=*/false, {.bytes_max = one_event});
  EXPECT_EQ(Describe(first.batches), "3: create y=old@3; 4: create z=@4, create m=@4; ");
  EXPECT_EQ(first.last_revision, 3);
  EXPECT_EQ(first.rest.first_sub, 2);
  EXPECT_EQ(first.rest.encoded_bytes, 0u) << "the read did not begin with this revision";

  const ReadView::History second = Read(4, /*prev_kv=*/false, {.bytes_max = 0, .first_sub = 2});
  EXPECT_EQ(Describe(second.batches), "4: delete y=@4 after 3; ");
  EXPECT_EQ(second.rest.first_sub, 3);
  EXPECT_EQ(second.rest.encoded_bytes, 0u) << "the read began inside this revision";

  const ReadView::History third = Read(4, /*prev_kv=*/false, {.first_sub = 3});
  EXPECT_EQ(Describe(third.batches), "4: b=new@4 after 2, create n=@4; 5: create last=@5; ");
  EXPECT_EQ(third.last_revision, 5);
  EXPECT_EQ(third.rest.first_sub, 0);
}

}  // namespace
}  // namespace mainstay::mvcc
