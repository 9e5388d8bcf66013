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
#include "store/watch/revision_reads.h"
#include "store/watch/stream_credit.h"
#include "store/watch/wanted_keys.h"
#include "store/watch/watcher.h"

namespace mainstay::watch {

// The counters behind the watch metrics, shared by all threads that serve watch streams. Each
// thread subtracts only what it has added, so no counter becomes negative. The metric callbacks
// outlive the hub, so they hold a shared_ptr to this struct.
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

// The messages that other threads send to a thread that serves watch streams. Each message
// corresponds to a Hub method, except for History, which carries past events from the thread pool.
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
struct Compaction {
  int64_t compact_revision;
  MonoTime since;
  std::shared_ptr<const void> history;  // The result of HistorySource::Retain().
};
struct EndAllStreams {
  Error error;
};
struct Inspect {
  std::function<void(const WatcherState&)> visit;
};
struct ReadsElsewhere {
  std::vector<RevisionRead> reads;
};
struct History {
  HistorySource::Request request;
  Error error = Error::kOk;
  HistoryChunk chunk;
  // The keys that a read for several watchers includes. It is null for a part of a large revision,
  // and the remaining fields then identify the watcher.
  std::shared_ptr<const WantedKeys> keys;
  uint64_t stream = 0;
  int64_t watch_id = 0;
};
}  // namespace message
using ShardMessage = std::variant<message::Open,
                                  message::Create,
                                  message::Cancel,
                                  message::Progress,
                                  message::Close,
                                  message::CancelAllAsCompacted,
                                  message::Compaction,
                                  message::EndAllStreams,
                                  message::Inspect,
                                  message::ReadsElsewhere,
                                  message::History>;

// A flow control report: `bytes` more bytes of a stream's buffered responses have been written to
// the client or discarded.
struct Drained {
  uint64_t stream;
  size_t bytes;
};

// The work queue of one Shard. An Inbox can outlive its Shard, because a read on the thread pool
// holds a shared_ptr to the Inbox until the read has finished.
class Inbox {
 public:
  explicit Inbox(size_t count_max) : queue_(count_max) {}
  // Queues `message` and wakes the thread that reads this inbox. Returns false if the inbox is
  // full.
  [[nodiscard]] bool TryPush(ShardMessage message);
  // Like TryPush(), but ignores the size limit. Only for messages whose number is bounded by other
  // means, such as one Close per open stream.
  void Push(ShardMessage message);
  // Moves all queued messages to `*out`. Returns false if there were none.
  bool PopAll(std::vector<ShardMessage>* out) { return queue_.PopAll(out); }
  bool empty() const { return queue_.size() == 0; }
  // Queues a report that some of a stream's buffered bytes have been written to the client. These
  // reports are frequent, so the thread that reads this inbox is woken only if it asked for that in
  // CollectDrained().
  void Push(Drained drained);
  // Moves the reports that Push(Drained) has queued into `*out`. Each report says how many of a
  // stream's buffered bytes were written to the client. If `next_wakes` is true, the next report
  // wakes the calling thread. Otherwise reports accumulate without a wakeup.
  void CollectDrained(bool next_wakes, std::vector<Drained>* out);
  // Wakes the thread that reads this inbox. Does nothing unless SetHandle() has set that thread.
  void Wake();
  // Sets the thread that Wake() wakes. Pass null before that thread is destroyed.
  void SetHandle(TaskHandle* handle);

 private:
  BoundedQueue<ShardMessage> queue_;
  Mutex mu_;
  TaskHandle* handle_ ABSL_GUARDED_BY(mu_) = nullptr;
  Mutex drained_mu_;
  std::vector<Drained> drained_ ABSL_GUARDED_BY(drained_mu_);
  bool drained_wakes_ ABSL_GUARDED_BY(drained_mu_) = true;
};

// The state of one gRPC Watch call.
struct Stream {
  uint64_t number = 0;
  std::shared_ptr<StreamSink> sink;
  StreamOptions options;
  int64_t next_id = 0;  // The next candidate for an automatically assigned watch ID.
  // The watchers by watch ID. A watcher in state kCompacted stays here until the client cancels it.
  absl::btree_map<int64_t, std::unique_ptr<Watcher>> watchers;
  absl::btree_set<int64_t> unsynced;  // IDs of the unsynced watchers.
  // The start revisions of the watchers that were created with a revision in the future. A progress
  // request gets no response until the store has reached all of these revisions. Otherwise a client
  // could resume such a watcher before its start revision.
  std::multiset<int64_t> future_starts;
  size_t live_watchers = 0;  // Number of watchers that are not in state kCompacted.
  size_t watcher_bytes = 0;
  StreamCredit credit;
  bool stopped = false;  // If true, no more messages are sent on the stream.
  // If this is not kOk, the stream is shutting down. No further responses are queued. Once the
  // buffered responses have been written to the client, the stream fails with this error.
  Error ending = Error::kOk;
  // The highest revision that the client has been sent so far, in an event, a progress notification
  // or a create response.
  int64_t sent_revision = 0;
  // The revision that was current when the client requested a progress notification. The
  // notification must report at least this revision.
  int64_t progress_from = 0;
  // The revision that was last reported for the whole stream, either in the response to a progress
  // request or in follow-up notifications.
  int64_t progress_revision = 0;
  // When the client last read a new revision on this stream's connection (Hub::OnRevisionRead()).
  std::optional<MonoTime> revision_read_at;
  // Grows when the client requests progress long after such a read, and shrinks when it does so at
  // once. While it is positive, the client seems to send some of its reads to other members.
  std::chrono::nanoseconds unexplained_wait{};
  // The topic for which the other members were last asked, and the earliest time to ask again.
  std::optional<ReadTopic> topic;
  MonoTime next_ask = MonoTime::zero();
  bool gets_reads_from_others = false;  // True once they have passed on a read of that topic.
  // The last progress request, and `unexplained_wait` before it. A read that another member passes
  // on can arrive after the request that it has caused.
  std::optional<MonoTime> requested_at;
  std::chrono::nanoseconds wait_before_request{};
  // Client requests that arrived while the stream's send buffer was full. They wait until the
  // buffer has space again, because their responses would make the buffer grow further.
  std::deque<ShardMessage> deferred;
  MonoTime next_tick = kNever;  // When periodic progress notifications are next due.
  std::chrono::nanoseconds tick_interval{};

  // Returns true if flow control lets the unsynced `watcher` of this stream send events.
  bool MayCatchUp(const Watcher& watcher) const {
    return watcher.next_sub != 0 ? !credit.full() : !credit.blocked();
  }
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
    OtherMembers* others;
  };
  explicit Shard(Params params);
  ~Shard() override;

  // Handles queued requests, new events and timers. Then sends one batch of past events to the
  // watchers that have fallen behind. Returns true if any work was done.
  bool RunOnce() override;
  MonoTime NextWake() const override;
  // Returns true if there is nothing to do except to send a few new events to a moderate number
  // of watchers. Thread-safe.
  bool MayRunInline() const override;
  // Reports that `events` more events are in the EventLog, and wakes this thread. Thread-safe.
  void OnPublished(size_t events);
  // Implements Hub::OnRevisionRead(). Thread-safe.
  void OnRevisionRead(uint64_t owner, int64_t revision);
  // Implements Hub::OnAccessChanged(). Thread-safe.
  void OnAccessChanged();
  // Aborts the process if the state of any stream or watcher is inconsistent.
  // REQUIRES: RunOnce() is not running.
  void CheckInvariants() const;

  const std::shared_ptr<Inbox>& inbox() { return inbox_; }
  // Returns the number of open streams that this thread serves. Hub::OpenStream() increments the
  // count, and HandleClose() decrements it. While the count is 0, Hub::Publish() does not wake this
  // thread.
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
  void HandleInspect(const message::Inspect& message) const;
  void CancelAllAsCompacted(int64_t revision);
  // Runs a create, cancel or progress request. If the stream's send buffer has no space for the
  // response, the request waits in Stream::deferred instead.
  void HandleRequest(uint64_t number, ShardMessage message);
  void RunRequest(Stream& stream, ShardMessage message);
  void RefuseCreate(Stream& stream, std::string_view reason);
  Stream* Find(uint64_t number);
  void RemoveWatcher(Watcher& watcher);
  void DropWatchers(Stream& stream);
  void StopStream(Stream& stream);
  void FailStream(Stream& stream, Error error);
  void EndAllStreams(Error error);
  void EndStream(Stream& stream, Error error);
  void FailIfDrained(Stream& stream);

  // ---- Checking permissions (shard_access.cc)
  // Returns true if the stream's client may watch `range`. Otherwise refuses the create request or
  // ends the stream.
  bool AdmitRange(Stream& stream, const KeyRange& range);
  // Cancels the watchers that have lost their permission, if a check is due at `now`. Returns true
  // if one was due.
  bool RecheckAccess(MonoTime now);
  void RecheckStream(Stream& stream);

  // ---- Sending responses (shard.cc)
  ResponseHeader MakeHeader(int64_t revision) const;
  // Sends a message or, if `bytes_left` is set, a part of a message (see StreamSink::SendPart()).
  void Post(Stream& stream,
            BufferChain body,
            size_t events,
            std::optional<uint64_t> bytes_left = std::nullopt);
  void PostHead(Stream& stream, const ResponseHead& head);
  // Updates the flow control counters after `bytes` of the stream's buffered bytes were written to
  // the client or discarded.
  void ReturnCredit(Stream& stream, size_t bytes);
  // Applies flow control: blocks the stream if its send buffer is full, and unblocks the stream
  // once the buffer is half empty. A blocked stream cannot send, so its unsynced watchers leave the
  // `catch_up_` queue until then.
  void UpdateBlocked(Stream& stream);
  void RequeueUnsynced(Stream& stream);
  // Returns true if this thread needs a wakeup each time buffered bytes are written to a client.
  // The wakeup is needed while the thread waits for buffer space, either for one stream or for all
  // streams together. It is also needed while the thread is idle. A busy thread runs again soon
  // anyway, and updates its flow control counters then.
  bool WantsDrained() const;
  bool CollectDrained();
  // Returns how many bytes one stream may buffer now.
  size_t StreamBytesMax();
  // Returns true if the process is short of memory, and the send buffers have a part in that.
  bool MemoryIsShort();
  // Returns true if all streams together have buffered `all_streams_bytes_max` or more.
  bool OverByteLimit() const;
  // Returns true if the send buffers are too full to read more past events. Unlike OverByteLimit(),
  // it allows for a reserve that only the clients that keep reading can use.
  bool CatchUpWaits() const;
  // Returns true if events that are already in memory must wait too. All of them wait while the
  // process is short of memory, and `past` events also wait beside stalled streams.
  bool LargeEventsWait(bool past);
  // Frees memory by failing the streams whose clients have stopped reading. Does nothing unless
  // OverByteLimit() is true. Returns true if any stream was failed.
  bool EndStalled();

  // ---- Delivering new events to synced watchers (shard_deliver.cc)
  // Reads the newly published revisions from the in-memory EventLog, and sends their events to the
  // synced watchers. Returns false if there are no new revisions.
  bool DrainLog();
  void MarkAllUnsynced(int64_t base);
  // Adds one event of `batch` to the events that will be sent to `watcher`, unless the watcher's
  // filters exclude the event. `event` is an index into batch.events().
  void Offer(Watcher& watcher, const LoggedBatch& batch, uint32_t event);
  // Sends the pending events of each watcher that has just matched an event (`touched_`). If a
  // stream's send buffer is full, its watchers drop their pending events and read them again later,
  // starting at Watcher::resume_at.
  void FlushTouched();
  // Sends the watcher's pending events, which are all that it lacks up to revision `complete_to`.
  void FlushWatcher(Watcher& watcher, int64_t complete_to);
  void ClearPending(Watcher& watcher);
  void Touch(Watcher& watcher);
  // Sends the pending events of the synced watchers. A watcher whose events could not all be sent
  // becomes unsynced, so that it catches up later.
  void SettleLive();

  // ---- Catching up unsynced watchers (shard_catch_up.cc)
  void MarkUnsynced(Watcher& watcher, int64_t cursor);
  void MarkSynced(Watcher& watcher);
  // Cancels the watcher and tells its client that the next revision it needs has been compacted.
  // If the watcher is in the middle of a revision, ends the stream instead, which destroys its
  // watchers.
  // REQUIRES: the watcher is unsynced.
  void MarkCompacted(Watcher& watcher, int64_t compact_revision);
  // Moves an unsynced watcher forward, so that `cursor` is the next revision that it needs. Marks
  // the watcher as synced if it has now caught up.
  void Advance(Watcher& watcher, int64_t cursor);
  // Does one step of catching up the unsynced watchers. A step reads a range of past revisions, or
  // delivers a range that was read earlier. Returns true if any work was done.
  bool CatchUp();
  // Reads past events for the watcher `chosen` from the in-memory EventLog, and delivers them.
  // Returns false if the EventLog no longer holds the watcher's next revision, or lacks a prev_kv
  // that the watcher needs.
  bool ReadLog(const Watcher& chosen);
  void ReadHistory(const Watcher& chosen);
  void HandleHistory(message::History message);
  void HandleHistoryError(const message::History& message);
  bool DeliverChunk();
  void DeliverTo(const std::vector<Watcher*>& group);
  void SettleCaughtUp(Watcher& watcher);
  // Lets the compactions proceed that no longer have to wait for a watcher.
  void ReleaseHistory();

  // ---- Sending a large revision in parts (shard_parts.cc)

  // Handles a read that found its first revision too large. The watchers that may need the revision
  // will read it in parts, and the others skip it.
  void BeginParts(const message::History& message);
  // Restricts `job` to the next part for `watcher`.
  void SelectPart(const Watcher& watcher, message::History* job) const;
  void HandlePart(message::History message);
  // Sends the events of `batch`. Returns false, without sending, if a compaction has removed data
  // of the revision.
  bool SendPart(Watcher& watcher, const LoggedBatch& batch, const message::History& message);
  // Ends a stream whose watcher cannot complete the revision that it has begun to send.
  void AbortParts(Stream& stream);

  // ---- Progress notifications (shard_progress.cc)
  // Returns the revision that a progress notification on `stream` may report now. All of the
  // stream's events up to that revision have already been sent. Returns nullopt if the notification
  // must wait.
  std::optional<int64_t> ProgressRevision(const Stream& stream) const;
  void PostProgress(Stream& stream, int64_t watch_id, int64_t revision);
  bool RespondToProgressRequests();
  // Arranges for the follow-up notifications of a stream whose progress request has just been
  // answered. These are progress notifications that the client has not requested.
  void PlanFollowUps(Stream& stream);
  // Asks the other members for the revision reads that concern `stream`, unless that was just done.
  void AskOthers(Stream& stream);
  void HandleReadsElsewhere(const std::vector<RevisionRead>& reads);
  // Sends follow-up notifications to the streams whose clients have read a new revision. These
  // are `streams`, and those in `awaited_` whose revision has arrived. Returns true if there were any.
  bool FollowUpReads(absl::btree_set<uint64_t> streams);
  // Starts or extends the period in which the stream takes part in the rounds of SendFollowUps().
  void JoinRounds(const Stream& stream);
  bool FollowUpsPending() const { return !follow_up_until_.empty() && followed_up_ < seen_; }
  // Sends one round of follow-up notifications, if any are pending and the rate limit allows it.
  // Returns true if any work was done.
  bool SendFollowUps();
  void FollowUp(Stream& stream);
  bool RunTimers();

  const Params p_;
  const std::shared_ptr<Inbox> inbox_;
  std::atomic<int64_t> open_streams_{0};
  std::atomic<size_t> new_events_{0};  // The events published since RunOnce() last began.
  // True if the last RunOnce() left a moderate number of watchers, none of which is behind.
  std::atomic<bool> light_{true};

  SeededRandom random_;
  EventEncoder encoder_;
  // Memory for encoding all fields of a WatchResponse except the events. Many responses share one
  // block of the arena. The blocks are small, because a single unsent response keeps its whole
  // block from being freed.
  BufferArena arena_{4096};
  std::vector<ShardMessage> messages_;
  std::vector<Drained> drained_;
  // True if this thread has asked its Inbox for a wakeup when buffered responses are next written
  // to a client. WantsDrained() decides whether the wakeup is needed.
  bool drained_wakes_ = true;
  // The time at which this thread will count as idle, which is kIdleDelay after it last sent a
  // response. An idle thread asks to be woken when buffered responses are written to a client.
  // Otherwise its counters of buffered bytes would stay too high.
  MonoTime idle_at_ = MonoTime::zero();
  size_t blocked_streams_ = 0;
  // The open streams, keyed by Stream::number. The map is ordered so that simulator runs are
  // deterministic.
  absl::btree_map<uint64_t, std::unique_ptr<Stream>> streams_;
  // Maps a key to the watchers whose ranges contain it. Watchers that were canceled by a compaction
  // are not in the index.
  KeyIndex<Watcher> index_;
  MonoTime now_;  // The time at which the current RunOnce() began.
  // The newest revision whose events this thread has processed for its synced watchers.
  int64_t seen_;
  // The watchers that have new matching events, which FlushTouched() will send.
  std::vector<Watcher*> touched_;
  size_t matches_ = 0;  // The total size of their Watcher::pending.
  // While unsynced watchers receive past events, this is the last revision that was read for them.
  std::optional<int64_t> catching_up_to_;
  BatchList batches_;

  CatchUpQueue catch_up_;
  // The compactions that wait for unsynced watchers, oldest first, and the time of their next check.
  std::deque<message::Compaction> retained_;
  MonoTime release_check_at_ = MonoTime::zero();
  enum class HistoryRead : uint8_t { kNone, kRunning, kObsolete };
  // Whether the thread pool is reading past events for unsynced watchers. kObsolete means that a
  // read is running, but its result will be discarded. That happens when this member's data turns
  // out to differ from the rest of the cluster.
  HistoryRead history_read_ = HistoryRead::kNone;
  // The earliest time at which CatchUp() may read past events again. It is set after a read has
  // failed or had to be postponed.
  MonoTime retry_at_ = MonoTime::zero();
  // The time of the next check for streams whose clients have stopped reading (EndStalled()). It is
  // kNever while the total of all send buffers is below its limit.
  MonoTime stalled_check_at_ = kNever;
  int64_t stalled_bytes_ = 0;  // The buffers of the streams that did not read before that check.
  MonoTime memory_checked_at_ = kNever;
  bool memory_is_short_ = false;  // The result of that check.
  // The events of the past revisions `from` through `last`, read for unsynced watchers. The events
  // come from the in-memory EventLog or, if `from_history` is true, from the MVCC store.
  struct Chunk {
    int64_t from = 0;
    int64_t last = 0;
    bool from_history = false;
    bool prev_kv = false;  // True if the read from the MVCC store included each event's prev_kv.
    std::shared_ptr<const WantedKeys> keys;  // The keys that this read included.
    BatchList batches;
  };
  // The past events that are being delivered to unsynced watchers, if any.
  std::optional<Chunk> chunk_;

  // The streams whose clients are waiting for the response to a progress request. Each element is a
  // Stream::number.
  std::set<uint64_t> progress_wanted_;
  RevisionReads revision_reads_;
  // Each Stream::topic with its Stream::number.
  absl::btree_set<std::pair<ReadTopic, uint64_t>> topics_;
  // The revisions that clients have read on other members, each with the Stream::number to notify.
  absl::btree_set<std::pair<int64_t, uint64_t>> awaited_;
  // The time until which a stream takes part in the rounds of follow-up notifications, keyed by
  // Stream::number. An expired entry is removed by the next round, so it needs no timer.
  absl::btree_map<uint64_t, MonoTime> follow_up_until_;
  // The revision that all of those streams had been told about at the end of the last round.
  int64_t followed_up_ = 0;
  MonoTime next_follow_up_ = MonoTime::zero();  // The earliest time for the next round.
  // The timers for periodic progress notifications, earliest first. Each stream has one entry,
  // which holds its due time and its Stream::number.
  absl::btree_set<std::pair<MonoTime, uint64_t>> ticks_;
  // When the watchers' permissions must be checked again, or kNever if they have not changed.
  std::atomic<MonoTime> recheck_at_{kNever};
};

}  // namespace mainstay::watch
