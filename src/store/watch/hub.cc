#include "store/watch/hub.h"

#include <algorithm>
#include <atomic>
#include <string>
#include <tuple>
#include <utility>

#include "base/common/check.h"
#include "store/watch/event_log.h"
#include "store/watch/shard.h"

namespace mainstay::watch {

// The applier frees at most this many more events than it has just published.
constexpr size_t kExtraFreedEventsMax = 64;

struct Hub::Impl {
  Impl(const HubOptions& o, Clock& c, HistorySource& h, WorkPool* p, int64_t revision)
      : options(o), clock(c), history(h), pool(p), log(o.log_bytes_max, revision) {}

  Inbox& inbox(StreamId stream) {
    MS_CHECK_LT(stream.shard, shards.size());
    return *shards[stream.shard]->inbox();
  }
  void WakeBusyShards(size_t events) {
    for (const auto& shard : shards) {
      if (shard->open_streams() > 0) {
        shard->OnPublished(events);
      }
    }
  }

  bool AnyStreamOpen() const {
    return std::any_of(shards.begin(), shards.end(),
                       [](const auto& shard) { return shard->open_streams() > 0; });
  }

  // One large event can evict thousands of small ones, so the pool frees those. It gets one list at a time,
  // which limits the memory that waits for a stalled pool.
  void Free(BatchList evicted, size_t published_events) {
    size_t events = 0;
    for (const auto& batch : evicted) {
      events += batch->events().size();
    }
    if (events > published_events + kExtraFreedEventsMax && pool != nullptr &&
        being_freed.expired()) {
      auto list = std::make_shared<BatchList>(std::move(evicted));
      being_freed = list;
      // A full pool destroys the job, which frees the list here.
      std::ignore = pool->TrySubmit([list = std::move(list)]() mutable { list.reset(); });
    }
  }

  const HubOptions options;
  Clock& clock;
  HistorySource& history;
  WorkPool* const pool;
  std::weak_ptr<BatchList> being_freed;
  EventLog log;
  const std::shared_ptr<Stats> stats = std::make_shared<Stats>();
  std::vector<std::unique_ptr<Shard>> shards;
  std::vector<std::unique_ptr<TaskHandle>> handles;
  std::atomic<uint64_t> next_stream{0};
};

namespace {

void AddMetrics(MetricRegistry& metrics, const std::shared_ptr<Stats>& stats) {
  const auto read = [&stats](std::atomic<int64_t> Stats::* field) {
    return [stats, field] { return static_cast<double>((stats.get()->*field).load()); };
  };
  metrics.AddGaugeFn("etcd_debugging_mvcc_watch_stream_total", "Total number of watch streams.",
                     read(&Stats::streams));
  metrics.AddGaugeFn("etcd_debugging_mvcc_watcher_total", "Total number of watchers.",
                     read(&Stats::watchers));
  metrics.AddGaugeFn("etcd_debugging_mvcc_slow_watcher_total",
                     "Total number of unsynced slow watchers.", read(&Stats::slow_watchers));
  metrics.AddGaugeFn("etcd_debugging_mvcc_pending_events_total",
                     "Total number of pending events to be sent.", read(&Stats::pending_events));
  metrics.AddCounterFn("etcd_debugging_mvcc_events_total",
                       "Total number of events sent by this member.", read(&Stats::events));
  metrics.AddGaugeFn("mainstay_watch_unwritten_bytes",
                     "Bytes buffered for watch streams and not yet written to their clients.",
                     read(&Stats::unwritten_bytes));
  metrics.AddCounterFn("mainstay_watch_streams_ended_unread_total",
                       "Watch streams ended because their clients stopped reading while the watch "
                       "buffers were full.",
                       read(&Stats::ended_unread));
}

}  // namespace

Hub::Hub(Params params)
    : impl_(std::make_unique<Impl>(
          params.options, params.clock, params.history, params.pool, params.revision)) {
  MS_CHECK_GT(params.options.shards, 0);
  AddMetrics(params.metrics, impl_->stats);
  for (int i = 0; i < params.options.shards; ++i) {
    impl_->shards.push_back(std::make_unique<Shard>(Shard::Params{.options = impl_->options,
                                                                  .header = params.header,
                                                                  .history = params.history,
                                                                  .log = impl_->log,
                                                                  .clock = params.clock,
                                                                  .pool = params.pool,
                                                                  .stats = impl_->stats,
                                                                  .seed = params.random.Next64(),
                                                                  .revision = params.revision,
                                                                  .others = params.others}));
  }
}

Hub::~Hub() {
  // Clear the thread handle in each Inbox before destroying the threads. A read of past events may
  // still be running on the thread pool. When that read pushes its result, the Inbox must not try
  // to wake a destroyed thread.
  for (const auto& shard : impl_->shards) {
    shard->inbox()->SetHandle(nullptr);
  }
  impl_->handles.clear();
}

void Hub::Start(Executor& executor) {
  MS_CHECK(impl_->handles.empty());
  for (size_t i = 0; i < impl_->shards.size(); ++i) {
    Shard& shard = *impl_->shards[i];
    impl_->handles.push_back(executor.Start("watch-" + std::to_string(i), shard));
    shard.inbox()->SetHandle(impl_->handles.back().get());
    // Wake the new thread, in case messages were queued before SetHandle(). Those messages did not
    // trigger a wakeup.
    impl_->handles.back()->Wake();
  }
}

int Hub::shard_count() const {
  return static_cast<int>(impl_->shards.size());
}

void Hub::CheckInvariants() const {
  for (const auto& shard : impl_->shards) {
    shard->CheckInvariants();
  }
}

Task& Hub::shard_task(int shard) {
  return *impl_->shards.at(static_cast<size_t>(shard));
}

bool Hub::has_open_streams() const {
  return impl_->AnyStreamOpen();
}

void Hub::Publish(std::vector<mvcc::EventBatch> batches, int64_t revision) {
  if (revision == impl_->log.revision()) {
    return;
  }
  size_t events = 0;
  for (const mvcc::EventBatch& batch : batches) {
    events += batch.events.size();
  }
  if (!batches.empty() && impl_->AnyStreamOpen()) {
    impl_->Free(impl_->log.Append(std::move(batches), revision, impl_->clock.Now()), events);
  } else {
    // No stream is open, or the store has not collected the events. Empty the EventLog and advance
    // it to `revision`. A watcher that later needs the events reads them from the MVCC store.
    impl_->Free(impl_->log.Reset(revision), events);
  }
  impl_->WakeBusyShards(events);
}

void Hub::BeforeCompaction(int64_t revision) {
  const message::Compaction compaction{revision, impl_->clock.Now(), impl_->history.Retain()};
  for (const std::unique_ptr<Shard>& shard : impl_->shards) {
    if (shard->open_streams() > 0) {
      shard->inbox()->Push(compaction);
    }
  }
}

void Hub::Reset(int64_t revision) {
  impl_->log.Reset(revision);
  impl_->WakeBusyShards(0);
}

void Hub::CancelAllAsCompacted(int64_t revision) {
  for (const std::unique_ptr<Shard>& shard : impl_->shards) {
    shard->inbox()->Push(message::CancelAllAsCompacted{revision});
  }
}

void Hub::EndAllStreams(Error error) {
  for (const std::unique_ptr<Shard>& shard : impl_->shards) {
    shard->inbox()->Push(message::EndAllStreams{error});
  }
}

void Hub::OnAccessChanged() {
  for (const std::unique_ptr<Shard>& shard : impl_->shards) {
    shard->OnAccessChanged();
  }
}

std::optional<StreamId> Hub::OpenStream(std::shared_ptr<StreamSink> sink, StreamOptions options) {
  const uint64_t number = impl_->next_stream.fetch_add(1);
  const StreamId id{static_cast<uint32_t>(number % impl_->shards.size()), number};
  // Count the stream now, instead of later on the thread that will serve it. Publish() wakes only
  // threads that have open streams. If the count were still 0, the thread could miss the wakeup for
  // a new event.
  Shard& shard = *impl_->shards[id.shard];
  ++shard.open_streams();
  if (!shard.inbox()->TryPush(message::Open{number, std::move(sink), options})) {
    --shard.open_streams();
    return std::nullopt;
  }
  return id;
}

bool Hub::Create(StreamId stream, CreateRequest request) {
  return impl_->inbox(stream).TryPush(message::Create{stream.number, std::move(request)});
}

bool Hub::Cancel(StreamId stream, int64_t watch_id) {
  return impl_->inbox(stream).TryPush(message::Cancel{stream.number, watch_id});
}

bool Hub::Progress(StreamId stream) {
  return impl_->inbox(stream).TryPush(message::Progress{stream.number});
}

void Hub::OnRevisionRead(uint64_t owner, int64_t revision) {
  for (const std::unique_ptr<Shard>& shard : impl_->shards) {
    shard->OnRevisionRead(owner, revision);
  }
}

void Hub::OnReadsElsewhere(const std::vector<RevisionRead>& reads) {
  for (const std::unique_ptr<Shard>& shard : impl_->shards) {
    if (!reads.empty() && shard->open_streams().load() > 0) {
      // After a loss, the client's next progress request ends its wait.
      std::ignore = shard->inbox()->TryPush(message::ReadsElsewhere{reads});
    }
  }
}

void Hub::CloseStream(StreamId stream) {
  impl_->inbox(stream).Push(message::Close{stream.number});
}

void Hub::Inspect(const std::function<void(const WatcherState&)>& visit) {
  for (const std::unique_ptr<Shard>& shard : impl_->shards) {
    shard->inbox()->Push(message::Inspect{visit});
  }
}

void Hub::OnDrained(StreamId stream, size_t bytes) {
  if (bytes > 0) {
    impl_->inbox(stream).Push(Drained{stream.number, bytes});
  }
}

}  // namespace mainstay::watch
