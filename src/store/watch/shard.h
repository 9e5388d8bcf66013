// A Shard serves a subset of the watch streams, and all their watchers, on a single thread. This
// header is internal to the watch library. The guarantees and the numbered invariants are in hub.h.
//
// Threads     Inbox is thread-safe. Everything else runs on the shard's own "watch-N" thread.
#pragma once

#include <atomic>
#include <deque>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <variant>
#include <vector>

#include "absl/container/btree_map.h"
#include "absl/container/btree_set.h"

#include "base/common/queue.h"
#include "base/env/executor.h"
#include "base/env/random.h"
#include "store/watch/event_log.h"
#include "store/watch/history.h"
#include "store/watch/hub.h"
#include "store/watch/key_index.h"
#include "store/watch/response.h"
#include "store/watch/stream_credit.h"
#include "store/watch/watcher.h"

namespace mainstay::watch {

// The counters that the watch metrics report. All shards update the same Stats. A shard subtracts
// only what it has added itself, so no counter becomes negative. The metric callbacks outlive the
// hub, so they hold a shared_ptr to this struct.
struct Stats {
  std::atomic<int64_t> streams{0};
  std::atomic<int64_t> watchers{0};
  std::atomic<size_t> watcher_bytes{0};
  std::atomic<int64_t> slow_watchers{0};
  std::atomic<int64_t> pending_events{0};
  std::atomic<int64_t> events{0};
  // Response bytes that are buffered in all streams and have not been written to the clients yet.
  std::atomic<int64_t> unwritten_bytes{0};
  // Number of streams that were failed because their clients had stopped reading.
  std::atomic<int64_t> ended_unread{0};
};

// Messages that other threads send to a shard. Each corresponds to a Hub method, except for
// History, which carries the result of a history read.
namespace message {
struct Open {
  uint64_t stream;
  std::shared_ptr<StreamSink> sink;
  StreamOptions options;
};
struct Create {
  uint64_t stream;
  CreateRequest request;
};
struct Cancel {
  uint64_t stream;
  int64_t watch_id;
};
struct Progress {
  uint64_t stream;
};
struct Close {
  uint64_t stream;
};
struct CancelAllAsCompacted {
  int64_t revision;
};
struct EndAllStreams {
  Error error;
};
struct History {
  HistorySource::Request request;
  Error error = Error::kOk;
  HistoryChunk chunk;
};
}  // namespace message
using ShardMessage = std::variant<message::Open,
                                  message::Create,
                                  message::Cancel,
                                  message::Progress,
                                  message::Close,
                                  message::CancelAllAsCompacted,
                                  message::EndAllStreams,
                                  message::History>;

// A drain report. It tells a shard that another `bytes` bytes of a stream's buffered messages have
// been written to the client or discarded.
struct Drained {
  uint64_t stream;
  size_t bytes;
};

// The queue through which other threads send work to a shard. The inbox can outlive its shard,
// because a history read that runs on the thread pool holds a shared_ptr to it.
class Inbox {
 public:
  explicit Inbox(size_t count_max) : queue_(count_max) {}
  // Queues `message` and wakes the shard. Returns false if the inbox is full.
  [[nodiscard]] bool TryPush(ShardMessage message);
  // Like TryPush(), but ignores the size limit. Only for messages whose number is bounded by other
  // means, such as one Close per open stream.
  void Push(ShardMessage message);
  // Moves all queued messages to `*out`. Returns false if there were none.
  bool PopAll(std::vector<ShardMessage>* out) { return queue_.PopAll(out); }
  // Queues a report that some of a stream's buffered bytes have been written. This wakes the shard
  // only if the last CollectDrained() call asked for a wakeup.
  void Push(Drained drained);
  // Moves all queued Drained reports to `*out`. If `next_wakes` is true, the next Push() of a
  // report wakes the shard. Otherwise the reports accumulate until the shard runs for another
  // reason.
  void CollectDrained(bool next_wakes, std::vector<Drained>* out);
  // Wakes the shard's thread. Does nothing if no handle is set.
  void Wake();
  // Sets the handle that Wake() uses. Pass null when the shard stops running.
  void SetHandle(TaskHandle* handle);

 private:
  BoundedQueue<ShardMessage> queue_;
  Mutex mu_;
  TaskHandle* handle_ ABSL_GUARDED_BY(mu_) = nullptr;
  Mutex drained_mu_;
  std::vector<Drained> drained_ ABSL_GUARDED_BY(drained_mu_);
  bool drained_wakes_ ABSL_GUARDED_BY(drained_mu_) = true;
};

// A shard's state for one gRPC Watch call.
struct Stream {
  uint64_t number = 0;
  std::shared_ptr<StreamSink> sink;
  StreamOptions options;
  int64_t next_id = 0;  // The next candidate for an automatically assigned watch ID.
  // The watchers by watch ID. A watcher in state kCompacted stays here until the client cancels it.
  absl::btree_map<int64_t, std::unique_ptr<Watcher>> watchers;
  absl::btree_set<int64_t> unsynced;  // IDs of the unsynced watchers.
  // The start revisions of the watchers that were created with a future revision. A progress
  // request gets no response until the store has reached all of them.
  std::multiset<int64_t> future_starts;
  size_t live_watchers = 0;  // Number of watchers that are not in state kCompacted.
  size_t watcher_bytes = 0;
  StreamCredit credit;
  bool stopped = false;  // If true, no more messages are sent on the stream.
  // If this is not kOk, the stream is shutting down. It accepts no new messages, and fails with
  // this error once its buffered messages have been written.
  Error ending = Error::kOk;
  // The highest revision that the client has been sent so far, in an event, a progress notification
  // or a create response.
  int64_t sent_revision = 0;
  // The shard's revision at the time of the client's pending progress request. The response must
  // report at least this revision.
  int64_t progress_from = 0;
  // Client requests that arrived while the stream's send buffer was full. They are handled once the
  // buffer has space again.
  std::deque<ShardMessage> deferred;
  MonoTime next_tick = kNever;  // When periodic progress notifications are next due.
  std::chrono::nanoseconds tick_interval{};
};

class Shard : public Task {
 public:
  struct Params {
    const HubOptions& options;
    HeaderSource& header;
    HistorySource& history;
    const EventLog& log;
    Clock& clock;
    WorkPool* pool;
    std::shared_ptr<Stats> stats;
    uint64_t seed;
    int64_t revision;
  };
  explicit Shard(Params params);
  ~Shard() override;

  // Handles queued requests, new events and timers, and then lets unsynced watchers catch up by one
  // chunk of revisions. Returns true if it did any work.
  bool RunOnce() override;
  MonoTime NextWake() const override;
  // Aborts the process if the shard's state is inconsistent. REQUIRES: RunOnce() is not running.
  void CheckInvariants() const;

  const std::shared_ptr<Inbox>& inbox() { return inbox_; }
  // The number of open streams. Hub::OpenStream() increments it, and the shard decrements it when
  // it closes a stream. Hub::Publish() does not wake a shard that has no streams.
  std::atomic<int64_t>& open_streams() { return open_streams_; }

 private:
  // ---- Handling requests (shard.cc)
  void Handle(ShardMessage message);
  void HandleOpen(message::Open message);
  void HandleCreate(Stream& stream, CreateRequest request);
  void StartWatcher(Watcher& watcher);
  void HandleCancel(Stream& stream, int64_t watch_id);
  void HandleClose(uint64_t number);
  void HandleDrained(const Drained& drained);
  void CancelAllAsCompacted(int64_t revision);
  // Runs a create, cancel or progress request. If the stream's send buffer is full, the request is
  // queued in Stream::deferred instead.
  void HandleRequest(uint64_t number, ShardMessage message);
  void RunRequest(Stream& stream, ShardMessage message);
  void RefuseCreate(Stream& stream, std::string_view reason);
  Stream* Find(uint64_t number);
  void RemoveWatcher(Watcher& watcher);
  void DropWatchers(Stream& stream);
  void StopStream(Stream& stream);
  void FailStream(Stream& stream, Error error);
  void EndAllStreams(Error error);
  void FailIfDrained(Stream& stream);

  // ---- Sending responses (shard.cc)
  Header MakeHeader(int64_t revision) const;
  void Post(Stream& stream, BufferChain body, size_t events);
  void PostHead(Stream& stream, const ResponseHead& head);
  // Subtracts `bytes` from the stream's count of buffered bytes, after they were written to the
  // client or discarded.
  void ReturnCredit(Stream& stream, size_t bytes);
  // Blocks the stream if it has buffered too many bytes, and unblocks it once enough of them have
  // been written. While a stream is blocked, its unsynced watchers are kept out of `catch_up_`.
  void UpdateBlocked(Stream& stream);
  // Returns true if the shard should be woken as soon as a stream's buffered bytes have been
  // written. That is the case if a stream is blocked, if the shard is idle, or if OverByteLimit()
  // is true. Otherwise the shard is busy, and picks up the Drained reports on its next run.
  bool WantsDrained() const;
  bool CollectDrained();
  size_t StreamBytesMax() const;
  // Returns true if all streams together have buffered `all_streams_bytes_max` or more.
  bool OverByteLimit() const;
  // While OverByteLimit() is true, fails streams whose clients have left a message unread for too
  // long. Returns true if it failed any stream.
  bool EndStalled();

  // ---- Delivering new events to synced watchers (shard.cc)
  // Reads the revisions after `seen_` from the event log, and sends their events to the synced
  // watchers. Returns false if there are no new revisions.
  bool DrainLog();
  void MarkAllUnsynced(int64_t base);
  // Appends the event at index `event` of `batch` to Watcher::pending, unless the watcher filters
  // it out.
  void Offer(Watcher& watcher, const LoggedBatch& batch, uint32_t event);
  // Sends the pending events of each watcher in `touched_`. If a watcher's stream is blocked by
  // flow control, its events are dropped, and Watcher::resume_at records the first dropped
  // revision.
  void FlushTouched();
  void FlushWatcher(Watcher& watcher);
  void Touch(Watcher& watcher);
  // Sends the pending events of the synced watchers. A watcher whose events could not all be sent
  // becomes unsynced, so that it catches up later.
  void SettleLive();

  // ---- Catching up unsynced watchers (shard_catch_up.cc)
  void MarkUnsynced(Watcher& watcher, int64_t cursor);
  void MarkSynced(Watcher& watcher);
  // Cancels the watcher and tells its client that the next revision it needs has been compacted.
  // REQUIRES: the watcher is unsynced.
  void MarkCompacted(Watcher& watcher, int64_t compact_revision);
  // Moves an unsynced watcher's cursor forward, and marks the watcher synced if it has caught up.
  void Advance(Watcher& watcher, int64_t cursor);
  // Does one step of work for the unsynced watchers: it reads a chunk of past revisions, or
  // delivers a chunk that was read before. Returns true if it did any work.
  bool CatchUp();
  // Reads a chunk of revisions from the event log, starting at the cursor of `chosen`, and delivers
  // it. Returns false if the event log lacks that revision or a prev_kv that `chosen` needs.
  bool ReadLog(const Watcher& chosen);
  void ReadHistory(const Watcher& chosen);
  void HandleHistory(message::History message);
  void HandleHistoryError(const message::History& message);
  bool DeliverChunk();
  void DeliverTo(const std::vector<Watcher*>& group);
  void SettleCaughtUp(Watcher& watcher);

  // ---- Progress notifications (shard_catch_up.cc)
  // Returns the revision that a progress notification on this stream may report now. All of the
  // stream's events up to that revision have already been passed to the sink. Returns nullopt if
  // the notification must wait.
  std::optional<int64_t> ProgressRevision(const Stream& stream) const;
  void PostProgress(Stream& stream, int64_t watch_id, int64_t revision);
  bool RespondToProgressRequests();
  bool RunTimers();

  const Params p_;
  const std::shared_ptr<Inbox> inbox_;
  std::atomic<int64_t> open_streams_{0};

  SeededRandom random_;
  EventEncoder encoder_;
  // Memory for the non-event fields of responses (see EncodeHead()). The arena uses small blocks,
  // because a single buffered message keeps its whole block from being freed.
  BufferArena arena_{4096};
  std::vector<ShardMessage> messages_;
  std::vector<Drained> drained_;
  // True if the shard has asked its inbox for a wakeup on the next Drained report.
  bool drained_wakes_ = true;
  // The shard counts as idle from this time on. Each message that the shard sends moves the time to
  // kIdleDelay in the future.
  MonoTime idle_at_ = MonoTime::zero();
  size_t blocked_streams_ = 0;
  // The open streams, keyed by Stream::number. The map is ordered so that simulator runs are
  // deterministic.
  absl::btree_map<uint64_t, std::unique_ptr<Stream>> streams_;
  // Finds the watchers of a key. It contains all watchers except those in state kCompacted.
  KeyIndex<Watcher> index_;
  MonoTime now_;  // The time at which the current RunOnce() began.
  // The shard's current revision: the newest revision that it has processed for its synced
  // watchers.
  int64_t seen_;
  // The watchers that have matched an event since pending events were last sent.
  std::vector<Watcher*> touched_;
  // The revision to put in the header of a response with events. While unsynced watchers catch up,
  // this is set to the shard's current revision. While new events are delivered it is unset, and
  // each header carries the revision of the response's last event.
  std::optional<int64_t> flush_revision_;
  BatchList batches_;

  CatchUpQueue catch_up_;
  enum class HistoryRead : uint8_t { kNone, kRunning, kObsolete };
  // Whether a history read is running on the thread pool. kObsolete means that a read is running
  // but its result will be discarded, because it comes from a store that has diverged.
  HistoryRead history_read_ = HistoryRead::kNone;
  // Unsynced watchers do not start another read before this time.
  MonoTime retry_at_ = MonoTime::zero();
  // The time at which EndStalled() next looks for stalled streams. This is kNever while
  // OverByteLimit() is false.
  MonoTime stalled_check_at_ = kNever;
  // A run of past revisions, `from` through `last`, that was read for unsynced watchers. It comes
  // from the event log or from the store's history.
  struct Chunk {
    int64_t from = 0;
    int64_t last = 0;
    bool from_history = false;
    bool prev_kv = false;  // True if the history read included previous values.
    BatchList batches;
  };
  std::optional<Chunk> chunk_;  // The chunk that is being delivered to unsynced watchers, if any.

  // The streams whose clients are waiting for the response to a progress request, by
  // Stream::number.
  std::set<uint64_t> progress_wanted_;
  // The timers for periodic progress notifications, earliest first. Each stream has one entry,
  // which holds its due time and its Stream::number.
  absl::btree_set<std::pair<MonoTime, uint64_t>> ticks_;
};

}  // namespace mainstay::watch
