// A Shard serves a subset of the watch streams, and all their watchers, on a single thread. This
// header is internal to the watch library. hub.h describes the guarantees and numbers the
// invariants.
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

// Counters behind the watch metrics, shared by all shards. A shard only subtracts what it has added
// itself, so no counter becomes negative. The metric callbacks share ownership of this struct
// because they outlive the hub.
struct Stats {
  std::atomic<int64_t> streams{0};
  std::atomic<int64_t> watchers{0};
  std::atomic<size_t> watcher_bytes{0};
  std::atomic<int64_t> slow_watchers{0};
  std::atomic<int64_t> pending_events{0};
  std::atomic<int64_t> events{0};
  std::atomic<int64_t> unwritten_bytes{0};  // Bytes posted to all streams and not yet drained.
  std::atomic<int64_t> ended_unread{0};  // Number of streams ended by EndStalled().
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

// Reports that `bytes` more bytes of a stream's messages have been written or discarded.
struct Drained {
  uint64_t stream;
  size_t bytes;
};

// The queue through which other threads send work to a shard. A history read on the pool shares
// ownership of the inbox, so the inbox can outlive its shard.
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
  // Queues a drain report. CollectDrained() controls whether this wakes the shard.
  void Push(Drained drained);
  // Moves all queued drain reports to `*out`. If `next_wakes` is true, the next report wakes the
  // shard. Otherwise reports accumulate until the shard runs for another reason.
  void CollectDrained(bool next_wakes, std::vector<Drained>* out);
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
  // Start revisions that were in the future when their watchers were created.
  std::multiset<int64_t> future_starts;
  size_t live_watchers = 0;  // Number of watchers that are not in state kCompacted.
  size_t watcher_bytes = 0;
  StreamCredit credit;
  bool stopped = false;  // If true, no more messages are sent on the stream.
  // If not kOk, the stream is stopped and will fail with this error once its buffered messages have
  // been written.
  Error ending = Error::kOk;
  // The highest revision posted so far in an event, a progress notification or a create response.
  int64_t sent_revision = 0;
  int64_t progress_from = 0;  // The shard's revision when the pending progress request was handled.
  // Requests that arrived while flow control blocked the stream.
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

  // Handles queued requests, new events and timers, and runs one catch-up step. Returns true if it
  // did any work.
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
  // Runs a create, cancel or progress request, or defers it while flow control blocks the stream.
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
  // Subtracts `bytes` that were written or discarded from the stream's buffered bytes.
  void ReturnCredit(Stream& stream, size_t bytes);
  // Blocks or unblocks the stream, depending on how many bytes it has buffered. The watchers of a
  // blocked stream are taken out of the catch-up queue.
  void UpdateBlocked(Stream& stream);
  // Returns true if a drain report should wake the shard: a stream is blocked, the shard is idle,
  // or the byte limit is reached. A busy shard collects the reports on its next run anyway.
  bool WantsDrained() const;
  bool CollectDrained();
  size_t StreamBytesMax() const;
  // Returns true if all streams together have buffered `all_streams_bytes_max` or more.
  bool OverByteLimit() const;
  // While OverByteLimit() is true, fails streams whose clients have left a message unread for too
  // long. Returns true if it failed any stream.
  bool EndStalled();

  // ---- Delivering new events to synced watchers (shard.cc)
  // Delivers the revisions after `seen_` from the event log. Returns false if there are none.
  bool DrainLog();
  void MarkAllUnsynced(int64_t base);
  // Adds an event to the watcher's pending events, unless the watcher filters it out.
  void Offer(Watcher& watcher, const LoggedBatch& batch, uint32_t event);
  // Sends the pending events of each watcher in `touched_`. If a watcher's stream is blocked, drops
  // the events and sets the watcher's `resume_at` instead.
  void FlushTouched();
  void FlushWatcher(Watcher& watcher);
  void Touch(Watcher& watcher);
  // Sends the pending events, and marks the watchers that could not be served as unsynced.
  void SettleLive();

  // ---- Catching up unsynced watchers (shard_catch_up.cc)
  void MarkUnsynced(Watcher& watcher, int64_t cursor);
  void MarkSynced(Watcher& watcher);
  // Cancels the watcher and tells its client that the next revision it needs has been compacted.
  // REQUIRES: the watcher is unsynced.
  void MarkCompacted(Watcher& watcher, int64_t compact_revision);
  // Moves an unsynced watcher's cursor forward, and marks the watcher synced if it has caught up.
  void Advance(Watcher& watcher, int64_t cursor);
  // Runs one catch-up step, which reads or delivers a chunk. Returns true if it did any work.
  bool CatchUp();
  // Reads and delivers a chunk from the event log. Returns false if the log cannot serve `chosen`.
  bool ReadLog(const Watcher& chosen);
  void ReadHistory(const Watcher& chosen);
  void HandleHistory(message::History message);
  void HandleHistoryError(const message::History& message);
  bool DeliverChunk();
  void DeliverTo(const std::vector<Watcher*>& group);
  void SettleCaughtUp(Watcher& watcher);

  // ---- Progress notifications (shard_catch_up.cc)
  // Returns the revision that a progress notification on this stream may report now: all events up
  // to it have been posted. Returns nullopt if the notification must wait.
  std::optional<int64_t> ProgressRevision(const Stream& stream) const;
  void PostProgress(Stream& stream, int64_t watch_id, int64_t revision);
  bool RespondToProgressRequests();
  bool RunTimers();

  const Params p_;
  const std::shared_ptr<Inbox> inbox_;
  std::atomic<int64_t> open_streams_{0};

  SeededRandom random_;
  EventEncoder encoder_;
  // Allocates response heads. The blocks are small, because one unwritten message keeps its whole
  // block in memory.
  BufferArena arena_{4096};
  std::vector<ShardMessage> messages_;
  std::vector<Drained> drained_;
  bool drained_wakes_ = true;  // The value last passed to Inbox::CollectDrained().
  // When the shard counts as idle, unless it sends again first.
  MonoTime idle_at_ = MonoTime::zero();
  size_t blocked_streams_ = 0;
  // The streams by number. The map is ordered so that simulator runs are deterministic.
  absl::btree_map<uint64_t, std::unique_ptr<Stream>> streams_;
  KeyIndex<Watcher> index_;  // Contains every watcher that is not in state kCompacted.
  MonoTime now_;  // The time at which the current RunOnce() began.
  int64_t seen_;  // The newest revision whose events were offered to the synced watchers.
  std::vector<Watcher*> touched_;  // Watchers that were offered events since the last flush.
  // During catch-up, the revision to put in response headers, which is the shard's current
  // revision. Unset while delivering new events, whose headers carry the revision of the last
  // event.
  std::optional<int64_t> flush_revision_;
  BatchList batches_;

  CatchUpQueue catch_up_;
  enum class HistoryRead : uint8_t { kNone, kRunning, kObsolete };
  // State of the history read on the pool. The result of a kObsolete read is discarded.
  HistoryRead history_read_ = HistoryRead::kNone;
  MonoTime retry_at_ = MonoTime::zero();  // Catching up pauses until this time.
  // When EndStalled() checks next. kNever while the streams are under the byte limit.
  MonoTime stalled_check_at_ = kNever;
  // The events of the revisions `from` through `last`, read from the event log or from history.
  struct Chunk {
    int64_t from = 0;
    int64_t last = 0;
    bool from_history = false;
    bool prev_kv = false;  // True if the history read included previous values.
    BatchList batches;
  };
  std::optional<Chunk> chunk_;  // The chunk that is being delivered to unsynced watchers, if any.

  // Numbers of the streams that have a pending progress request.
  std::set<uint64_t> progress_wanted_;
  // The time of the next periodic progress notification, and the stream number, for every stream.
  absl::btree_set<std::pair<MonoTime, uint64_t>> ticks_;
};

}  // namespace mainstay::watch
