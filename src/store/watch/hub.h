// watch::Hub implements the Watch API. It delivers each event exactly once and in revision order to
// every matching watcher. If it cannot, it cancels the watcher or fails the stream.
//
// Streams are divided among shards (shard.h), and each shard has its own thread. As in etcd, a
// watcher is "synced" if it receives new events as they are published, and "unsynced" if it must
// first catch up on older events. See docs/internals/watch.md.
//
// Role        The applier passes the events of each revision to Publish(). The RPC layer opens one
//             stream per gRPC Watch call and forwards the client's requests. The hub posts encoded
//             WatchResponse messages to the stream's StreamSink, so create and cancel responses,
//             events and progress notifications share one ordered queue.
// Invariants  I1 A synced watcher has been sent all its events up to Shard::seen_, the newest
//                revision that its shard has processed.
//             I2 An unsynced watcher's cursor is the first revision that it may still need.
//             I3 Event revisions strictly increase from one message of a watcher to the next. A
//                revision is never split across messages, except into fragments.
//             I4 A progress notification for revision R is sent after all events of its watchers up
//                to R, and before any event after R.
//             I5 Nothing is sent on a stream after StreamSink::Fail().
// Threads     Publish(), Reset(), CancelAllAsCompacted() and EndAllStreams() run on the apply
//             thread. OpenStream(), Create(), Cancel(), Progress(), CloseStream() and OnDrained()
//             are thread-safe. The requests that one thread makes for a stream are handled in
//             order. Shards run on the "watch-N" threads, unless a test or the simulator runs them
//             through shard_task(). History is read on the WorkPool if there is one.
// Ownership   Everything that Params refers to must outlive the hub, and `history` must also
//             outlive the pool. A shard shares ownership of a sink until the stream is closed.
// Errors      The hub calls StreamSink::Fail() if a stream's history cannot be read, if too many of
//             its requests are waiting, or if its client stops reading while all streams together
//             are over their memory limit.
// Limits      The event log holds `log_bytes_max`. A stream buffers at most `stream_bytes_max` plus
//             one message, and then its watchers only remember where to resume. All streams
//             together buffer at most `all_streams_bytes_max`, plus one message of new events for
//             each stream whose buffer was empty. A stream with more than `stream_requests_max`
//             waiting requests fails with kTooManyRequests.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "base/common/buffer.h"
#include "base/common/error.h"
#include "base/common/metrics.h"
#include "base/env/clock.h"
#include "base/env/executor.h"
#include "base/env/random.h"
#include "store/mvcc/event.h"
#include "store/watch/history.h"

namespace mainstay::watch {

class Shard;

// Supplies the fields of a ResponseHeader other than the revision. Implementations must be
// thread-safe and must not block.
class HeaderSource {
 public:
  virtual ~HeaderSource() = default;
  virtual uint64_t cluster_id() const = 0;
  virtual uint64_t member_id() const = 0;
  virtual uint64_t raft_term() const = 0;
};

// The sending side of one gRPC Watch call. The RPC layer implements this interface, and only the
// shard that owns the stream calls it.
class StreamSink {
 public:
  virtual ~StreamSink() = default;
  // Queues one encoded etcdserverpb.WatchResponse behind all earlier messages. Must not block, and
  // must not call the hub before it returns. The implementation must later report every byte of
  // `body` to Hub::OnDrained(), once the byte has been written or discarded.
  virtual void Send(BufferChain body) = 0;
  // Called after the shard has handled one request of the stream. The implementation can use this
  // to limit the number of requests in flight.
  virtual void OnRequestHandled() {}
  // Reports that the stream has failed. No more messages follow. The implementation must end the
  // gRPC call with `error` and call Hub::CloseStream().
  virtual void Fail(Error error) = 0;
};

// Identifies a stream that was opened with Hub::OpenStream().
struct StreamId {
  uint32_t shard = 0;
  uint64_t number = 0;
  friend bool operator==(const StreamId&, const StreamId&) = default;
};

struct StreamOptions {
  // For watchers that set `fragment`, messages are split so that each is smaller than this size,
  // unless a single event is larger. As in etcd, the value is --max-request-bytes + 512 KiB.
  size_t fragment_bytes = (1536 << 10) + (512 << 10);
};

// The fields of an etcdserverpb.WatchCreateRequest, and the result of its permission check.
struct CreateRequest {
  std::string key = {};  // An empty key means the smallest possible key.
  // Empty watches only `key`. A single zero byte watches all keys >= `key`.
  std::string range_end = {};
  int64_t start_revision = 0;
  bool progress_notify = false;
  bool no_put = false;
  bool no_delete = false;
  bool prev_kv = false;
  int64_t watch_id = 0;
  bool fragment = false;
  // If not empty, the hub rejects the request and sends this text as the cancel_reason.
  std::string refused = {};
};

struct HubOptions {
  int shards = 1;
  // The value of --watch-progress-notify-interval. Zero means 10 minutes, and the minimum is 100
  // ms. Each stream adds a random jitter of up to 10%.
  std::chrono::nanoseconds progress_interval = std::chrono::minutes(10);
  // Maximum size of the in-memory log of recent events.
  size_t log_bytes_max = 16 << 20;
  // Maximum number of unwritten bytes that one stream may buffer.
  size_t stream_bytes_max = 1 << 20;
  // Maximum number of unwritten bytes that all streams together may buffer. Each stream may use an
  // equal share, but at least 64 KiB. Bytes that several streams share count once per stream.
  //
  // While this limit is reached, unsynced watchers stop catching up and each stream may buffer only
  // 64 KiB. A stream whose oldest unwritten message is older than `stalled_max` may then fail with
  // kTooManyRequests, even if its client is still reading slowly.
  size_t all_streams_bytes_max = 256 << 20;
  std::chrono::nanoseconds stalled_max = std::chrono::seconds(10);
  // Maximum number of requests that may wait while their stream is blocked by flow control.
  size_t stream_requests_max = 1000;
  // Memory budget for all watchers, including their keys. One stream may use half of the budget.
  // Create requests that would exceed either limit are rejected.
  size_t watcher_bytes_max = 512 << 20;
  // Maximum number of requests in a shard's inbox.
  size_t inbox_max = 65536;
  // Maximum number of revisions and bytes that one catch-up step reads.
  int64_t chunk_revisions_max = 1000;
  size_t chunk_bytes_max = 1 << 20;
};

class Hub {
 public:
  struct Params {
    HubOptions options;
    HeaderSource& header;
    HistorySource& history;
    Clock& clock;
    Random& random;  // Seeds the shards. Only used by the constructor.
    MetricRegistry& metrics;
    WorkPool* pool = nullptr;  // Runs history reads. If null, shards read history themselves.
    int64_t revision = 1;  // The store's current revision.
  };
  explicit Hub(Params params);
  Hub(const Hub&) = delete;
  Hub& operator=(const Hub&) = delete;
  ~Hub();

  // Starts a "watch-N" thread for each shard. A caller that does not call Start() must run each
  // shard_task() itself.
  void Start(Executor& executor);
  int shard_count() const;
  // Returns the Task of a shard, so that tests and the simulator can run it on their own executor.
  Task& shard_task(int shard);
  // Checks all watchers, and aborts the process if a shard's state is inconsistent.
  // REQUIRES: no shard is running.
  void CheckInvariants() const;

  // ---- Methods for the apply thread
  // Publishes the events of the next revisions, which must be in order and without a gap. Call this
  // before any client can see `revision`, so that a watch created afterward starts after that
  // revision. `batches` may be empty if has_open_streams() returned false. Watchers created in the
  // meantime then read those events from history.
  // REQUIRES: the last batch, if there is one, is at `revision`.
  void Publish(std::vector<mvcc::EventBatch> batches, int64_t revision);
  // Returns true if any stream is open. If none is, the caller need not collect events.
  bool has_open_streams() const;
  // Cancels every watcher with a "compacted" response, so that its client lists the keys again at
  // `revision` or later. Used when this member's store has diverged from the cluster's, because the
  // events already sent may be wrong.
  void CancelAllAsCompacted(int64_t revision);
  // Ends every open stream, so that its client reconnects to another member. Used when this member
  // will not publish events for a while. Each stream stops sending immediately, and fails with
  // `error` once its buffered messages have been written.
  void EndAllStreams(Error error);
  // Tells the hub that a snapshot from the leader has replaced the store, which is now at
  // `revision`. The history source must already read from the new store. All watchers continue from
  // their cursors.
  void Reset(int64_t revision);

  // ---- Methods for the RPC layer
  // Opens a stream that sends its responses to `sink`. Returns nullopt if the shard's inbox is
  // full. The caller should then end the gRPC call with kTooManyRequests.
  std::optional<StreamId> OpenStream(std::shared_ptr<StreamSink> sink, StreamOptions options = {});
  // Create(), Cancel() and Progress() queue a client's request for the stream's shard. They return
  // false if the shard's inbox is full. The caller should then end the gRPC call with
  // kTooManyRequests.
  [[nodiscard]] bool Create(StreamId stream, CreateRequest request);
  [[nodiscard]] bool Cancel(StreamId stream, int64_t watch_id);
  [[nodiscard]] bool Progress(StreamId stream);
  // Closes the stream and removes its watchers, even if the inbox is full. Closing is asynchronous,
  // so the shard may still call the sink after this method returns.
  void CloseStream(StreamId stream);
  // Reports that `bytes` more bytes passed to StreamSink::Send() have been written or discarded,
  // which lets the stream send more.
  void OnDrained(StreamId stream, size_t bytes);

 private:
  struct Impl;
  std::unique_ptr<Impl> impl_;
};

}  // namespace mainstay::watch
