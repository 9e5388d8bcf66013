// Shard: a share of the streams, all their watchers, and the thread that serves them. Private to
// src/watch; hub.h has the contract.
//
// Threads  Inbox: any. Everything else: the shard's task ("watch-N").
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

// Live numbers behind the gauges. Each adds and takes off what it counts, on the shard's thread, so
// none goes below zero; shared with the registry's callbacks, which outlive the hub.
struct Stats {
  std::atomic<int64_t> streams{0};
  std::atomic<int64_t> watchers{0};
  std::atomic<size_t> watcher_bytes{0};
  std::atomic<int64_t> slow_watchers{0};
  std::atomic<int64_t> pending_events{0};
  std::atomic<int64_t> events{0};
  std::atomic<int64_t> unwritten_bytes{0};  // posted and not drained, of all streams
  std::atomic<int64_t> ended_unread{0};     // streams, by EndStalled()
};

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

// So much of what a stream was sent has left the server's memory.
struct Drained {
  uint64_t stream;
  size_t bytes;
};

// Where other threads leave work for a shard. A pool job may keep it after the shard is gone.
class Inbox {
 public:
  explicit Inbox(size_t count_max) : queue_(count_max) {}
  [[nodiscard]] bool TryPush(ShardMessage message);
  void Push(ShardMessage message);  // never refuses: bounded by what was admitted before
  bool PopAll(std::vector<ShardMessage>* out) { return queue_.PopAll(out); }
  void Push(Drained drained);
  // `next_wakes`: the next Push(Drained) wakes the shard; else it waits for the shard's next turn.
  void CollectDrained(bool next_wakes, std::vector<Drained>* out);
  void Wake();
  // Null while the shard is not running.
  void SetHandle(TaskHandle* handle);

 private:
  BoundedQueue<ShardMessage> queue_;
  Mutex mu_;
  TaskHandle* handle_ ABSL_GUARDED_BY(mu_) = nullptr;
  Mutex drained_mu_;
  std::vector<Drained> drained_ ABSL_GUARDED_BY(drained_mu_);
  bool drained_wakes_ ABSL_GUARDED_BY(drained_mu_) = true;
};

struct Stream {
  uint64_t number = 0;
  std::shared_ptr<StreamSink> sink;
  StreamOptions options;
  int64_t next_id = 0;
  absl::btree_map<int64_t, std::unique_ptr<Watcher>> watchers;  // dead ones too, until cancelled
  absl::btree_set<int64_t> unsynced;                            // ids
  std::multiset<int64_t> future_starts;  // start revisions that the store had not reached
  size_t live_watchers = 0;              // not dead
  size_t watcher_bytes = 0;
  StreamCredit credit;
  bool stopped = false;       // nothing is sent any more
  Error ending = Error::kOk;  // of a stopped stream: Fail() is still to be called, with this
  int64_t sent_revision = 0;  // the highest of any event, bookmark or created answer posted
  int64_t progress_from = 0;  // the revision seen when the pending manual progress was asked for
  std::deque<ShardMessage> deferred;  // requests that came while blocked
  MonoTime next_tick = kNever;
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

  bool RunOnce() override;
  MonoTime NextWake() const override;
  // REQUIRES: between two calls of RunOnce().
  void CheckInvariants() const;

  const std::shared_ptr<Inbox>& inbox() { return inbox_; }
  // Streams that were opened and not yet forgotten; counted by the opener so that Publish() may
  // skip shards without any.
  std::atomic<int64_t>& open_streams() { return open_streams_; }

 private:
  // ---- requests (shard.cc)
  void Handle(ShardMessage message);
  void HandleOpen(message::Open message);
  void HandleCreate(Stream& stream, CreateRequest request);
  void StartWatcher(Watcher& watcher);
  void HandleCancel(Stream& stream, int64_t watch_id);
  void HandleClose(uint64_t number);
  void HandleDrained(const Drained& drained);
  void CancelAllAsCompacted(int64_t revision);
  // Runs a request now, or keeps it until the stream has credit.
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

  // ---- sending (shard.cc)
  Header MakeHeader(int64_t revision) const;
  void Post(Stream& stream, BufferChain body, size_t events);
  void PostHead(Stream& stream, const ResponseHead& head);
  // Takes the stream's credit away or gives it back.
  void ReturnCredit(Stream& stream, size_t bytes);
  void UpdateBlocked(Stream& stream);
  // True if drained bytes must wake the shard: a stream waits for credit, or the shard is idle. A
  // shard that is sending picks them up on its next run.
  bool WantsDrained() const;
  bool CollectDrained();
  size_t StreamBytesMax() const;
  // All streams together hold what they may.
  bool OverByteLimit() const;
  // Under pressure, ends streams whose clients leave messages unread for too long.
  bool EndStalled();

  // ---- live events (shard.cc)
  bool DrainLog();
  void MarkAllUnsynced(int64_t base);
  void Offer(Watcher& watcher, const LoggedBatch& batch, uint32_t event);
  // Sends what was offered, or sets `held`.
  void FlushTouched();
  void FlushWatcher(Watcher& watcher);
  void Touch(Watcher& watcher);
  void SettleLive();

  // ---- catching up (shard_catch_up.cc)
  void MarkUnsynced(Watcher& watcher, int64_t cursor);
  void MarkSynced(Watcher& watcher);
  // REQUIRES: unsynced. Tells the client that its next revision is gone.
  void MarkCompacted(Watcher& watcher, int64_t compact_revision);
  void Advance(Watcher& watcher, int64_t cursor);
  bool CatchUp();
  bool ReadLog(const Watcher& chosen);
  void ReadHistory(const Watcher& chosen);
  void HandleHistory(message::History message);
  void HandleHistoryError(const message::History& message);
  bool DeliverChunk();
  void DeliverTo(const std::vector<Watcher*>& group);
  void SettleCaughtUp(Watcher& watcher);

  // ---- progress (shard_catch_up.cc)
  // The bookmark that a stream may be given now: every event up to it was posted. Nullopt: wait.
  std::optional<int64_t> ProgressRevision(const Stream& stream) const;
  void PostProgress(Stream& stream, int64_t watch_id, int64_t revision);
  bool RespondToProgressRequests();
  bool RunTimers();

  const Params p_;
  const std::shared_ptr<Inbox> inbox_;
  std::atomic<int64_t> open_streams_{0};

  SeededRandom random_;
  EventEncoder encoder_;
  BufferArena arena_{4096};  // small blocks: one unsent message must not hold many sent ones
  std::vector<ShardMessage> messages_;
  std::vector<Drained> drained_;
  bool drained_wakes_ = true;             // the value last passed to the inbox
  MonoTime idle_at_ = MonoTime::zero();  // unless more is sent until then
  size_t blocked_streams_ = 0;
  absl::btree_map<uint64_t, std::unique_ptr<Stream>> streams_;  // in order: a run repeats
  KeyIndex<Watcher> index_;                                     // all but dead watchers
  MonoTime now_;                                                // when RunOnce() began
  int64_t seen_;  // every revision up to here was offered to synced watchers
  std::vector<Watcher*> touched_;
  // Of catch-up messages: the store's revision when their batch was read. Live ones bear the
  // revision of their last event.
  std::optional<int64_t> flush_revision_;
  BatchList batches_;

  CatchUpQueue catch_up_;
  enum class HistoryRead : uint8_t { kNone, kRunning, kObsolete };
  HistoryRead history_read_ = HistoryRead::kNone;  // in the pool
  MonoTime retry_at_ = MonoTime::zero();
  MonoTime stalled_check_at_ = kNever;  // under pressure: when to look for stalled streams
  struct Chunk {
    int64_t from = 0;
    int64_t last = 0;
    bool from_history = false;
    bool prev_kv = false;  // read with predecessors
    BatchList batches;
  };
  std::optional<Chunk> chunk_;  // read, and not yet given to all who wait for it

  std::set<uint64_t> progress_wanted_;                    // stream numbers
  absl::btree_set<std::pair<MonoTime, uint64_t>> ticks_;  // one per stream
};

}  // namespace mainstay::watch
