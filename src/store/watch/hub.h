// watch::Hub implements the Watch API. It delivers each event exactly once and in revision order to
// every matching watcher. If an event cannot be delivered, the hub cancels the watcher or fails the
// stream.
//
// The streams are divided among several threads. Each thread, together with its streams, is called
// a shard (shard.h). As in etcd, a watcher is "synced" if it receives new events as they are
// published. An "unsynced" watcher must first catch up on older events. See
// docs/dev/requests.md#watches.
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
//             I6 With a response that has events, a watcher has all its events up to the revision
//                in the header. The fragments of a response count as one response.
// Threads     The methods from Publish() to Reset() run on the apply thread.
//             The methods for the RPC layer, from OpenStream() to Inspect(), are thread-safe. The
//             requests that one thread makes for a stream are handled in order.
//             Shards run on the "watch-N" threads, unless a test or the simulator runs them
//             through shard_task(). History is read on the WorkPool if there is one.
// Ownership   Everything that Params refers to must outlive the hub, and `history` must also
//             outlive the pool. A shard shares ownership of a sink until the stream is closed.
// Errors      The hub calls StreamSink::Fail() if past events cannot be read, or if too many
//             requests of a stream are waiting. When memory is short, the hub also fails streams
//             whose clients have stopped reading.
// Limits      Up to `log_bytes_max` bytes of recent events are kept in memory. A stream buffers at
//             most `stream_bytes_max` plus one message. When that buffer is full, the stream's
//             watchers stop sending and catch up later. All streams together buffer at most
//             `all_streams_bytes_max`, but a stream with an empty buffer may always take one
//             message of new events. A stream with more than `stream_requests_max` waiting requests
//             fails with kTooManyRequests.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/common/buffer.h"
#include "base/common/error.h"
#include "base/common/metrics.h"
#include "base/common/response_header.h"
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
  // Returns the current header, with a revision of 0.
  virtual ResponseHeader Header() const = 0;
};

// Identifies one host's cache of one Kubernetes resource, with the same value on every member. A
// collision only causes needless progress notifications.
using ReadTopic = uint32_t;
// Returns the topic of a watch or a revision read of `key`. `host` is the CRC-32C of the client's
// IP address. A final slash does not count, because the API server leaves it out of its reads.
ReadTopic TopicOf(uint32_t host, std::string_view key);

// See Hub::OnRevisionRead().
struct RevisionRead {
  ReadTopic topic = 0;
  int64_t revision = 0;
};

// The hub's view of the other members. Implementations must be thread-safe and must not block.
class OtherMembers {
 public:
  virtual ~OtherMembers() = default;
  // Asks them for the revision reads of `topic`, which then go to Hub::OnReadsElsewhere().
  virtual void WantReads(ReadTopic topic) = 0;
};

// The interface through which the hub sends responses on one gRPC Watch call. The RPC layer
// implements it. The hub makes all calls to a given StreamSink from the same thread.
class StreamSink {
 public:
  virtual ~StreamSink() = default;
  // Queues one encoded etcdserverpb.WatchResponse for sending, after all earlier messages. Send()
  // must not block or call back into the hub. As the bytes of `body` are written or discarded, the
  // implementation must report them to Hub::OnDrained().
  virtual void Send(BufferChain body) = 0;
  // Like Send(), for one part of a large WatchResponse. `bytes_left` is the size of the remaining
  // parts, which follow before any other message. Each part is also a valid WatchResponse with at
  // least one event, but only the first one has a header and a watch ID.
  virtual void SendPart(BufferChain part, uint64_t /*bytes_left*/) { Send(std::move(part)); }
  // Called each time the hub has handled a create, cancel or progress request of this stream. The
  // implementation can use this call to limit the number of requests in flight.
  virtual void OnRequestHandled() {}
  // Returns kOk if the client may still read the keys, which are given as in CreateRequest.
  // kPermissionDenied cancels the watcher of these keys, and any other error fails the stream.
  virtual Error CheckAccess(std::string_view /*key*/, std::string_view /*range_end*/) const {
    return Error::kOk;
  }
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
  // The size limit for a response to a watcher that set `fragment`. A larger response is sent as
  // several messages, each with whole events. As in etcd, the value is --max-request-bytes + 512
  // KiB.
  size_t fragment_bytes = (1536 << 10) + (512 << 10);
  // Any number that identifies the stream's connection, for Hub::Inspect() and OnRevisionRead().
  uint64_t owner = 0;
  uint32_t host = 0;  // See TopicOf().
};

// The state of one watcher, as Hub::Inspect() reports it.
struct WatcherState {
  uint64_t owner;  // See StreamOptions::owner.
  int64_t id;
  std::string_view key;
  std::string_view range_end;  // As in CreateRequest.
  int64_t lag_revisions;  // The revisions that the watcher must catch up on, or 0 if it is synced.
  // The size of the responses in the stream's buffer, and how long the oldest of them has waited.
  size_t unread_bytes;
  std::chrono::nanoseconds unread_for;
};

// The fields of an etcdserverpb.WatchCreateRequest, and the result of its permission check.
struct CreateRequest {
  std::string key = {};  // An empty key means the smallest possible key.
  // If `range_end` is empty, only `key` is watched. If it is a single zero byte, all keys >= `key`
  // are watched.
  std::string range_end = {};
  int64_t start_revision = 0;
  bool progress_notify = false;
  bool no_put = false;
  bool no_delete = false;
  bool prev_kv = false;
  int64_t watch_id = 0;
  bool fragment = false;
  // Why the request failed its permission check, or empty if it passed. If this is set, the hub
  // rejects the request and sends the text as the cancel_reason.
  std::string refused = {};
};

struct HubOptions {
  // Number of shards.
  int shards = 1;
  // The interval between periodic progress notifications (--watch-progress-notify-interval). Zero
  // selects 10 minutes. Other values are raised to at least 100 ms. Each stream adds a random
  // jitter of up to 10%.
  std::chrono::nanoseconds progress_interval = std::chrono::minutes(10);
  // Whether a stream gets follow-up notifications after a progress request
  // (--watch-follow-up-notifications).
  bool follow_ups = true;
  // Maximum size of the in-memory log of recent events.
  size_t log_bytes_max = 16 << 20;
  // Maximum number of response bytes that one stream may buffer before they are written to its
  // client.
  size_t stream_bytes_max = 1 << 20;
  // Maximum number of response bytes that all streams together may buffer. Each stream may use an
  // equal share, but at least 64 KiB. An event that several streams buffer is counted once per
  // stream.
  //
  // When the limit is reached, unsynced watchers stop catching up, and each stream may buffer only
  // 64 KiB. To free memory, the hub may also fail a stream with kTooManyRequests if its client has
  // left a message unread for `stalled_max`.
  size_t all_streams_bytes_max = 256 << 20;
  // Even beyond that limit, a stream may get one more response of any size, because streams usually
  // share their events. While this function returns true, only small responses are sent beyond it.
  // The minimum of 64 KiB for each stream then does not apply either.
  std::function<bool()> memory_is_short = nullptr;
  // A stream counts as stalled if its client leaves a message unread for this long. Stalled streams
  // are failed only when the total of all buffers has reached `all_streams_bytes_max`.
  std::chrono::nanoseconds stalled_max = std::chrono::seconds(10);
  // Maximum number of client requests that may wait on one stream while its send buffer is full. A
  // stream that exceeds the limit fails with kTooManyRequests.
  size_t stream_requests_max = 1000;
  // Memory budget for all watchers, including their keys. One stream may use half of the budget.
  // Create requests that would exceed either limit are rejected.
  size_t watcher_bytes_max = 512 << 20;
  // Maximum number of client requests that may be queued for one shard.
  size_t inbox_max = 65536;
  // Maximum number of past revisions to read at a time for watchers that are catching up.
  int64_t chunk_revisions_max = 1000;
  // Maximum number of bytes of past events to read at a time for watchers that are catching up.
  size_t chunk_bytes_max = 1 << 20;
  // A past revision whose events need more memory is read for each watcher separately, in parts of
  // `chunk_bytes_max`.
  size_t revision_bytes_max = 8 << 20;
  // Maximum number of matches between an event and a watcher that a shard collects before it sends
  // them. Further watchers catch up later.
  size_t matches_max = 1 << 21;
};

// Serves all watch streams of one member. The top of this file describes threading and limits. The
// behavior follows etcd's mvcc/watchable_store.go and api/v3rpc/watch.go.
class Hub {
 public:
  struct Params {
    HubOptions options;
    HeaderSource& header;
    HistorySource& history;
    Clock& clock;
    // Only used by the constructor, to seed the jitter of the progress notification timers.
    Random& random;
    MetricRegistry& metrics;
    // The thread pool that reads past events from `history`. If this is null, the threads that
    // serve the watch streams do those reads themselves.
    WorkPool* pool = nullptr;
    int64_t revision = 1;            // The store's current revision.
    OtherMembers* others = nullptr;  // Null if there are none.
  };
  // Creates the hub and registers the watch metrics. No thread runs before Start().
  // REQUIRES: params.options.shards > 0.
  explicit Hub(Params params);
  Hub(const Hub&) = delete;
  Hub& operator=(const Hub&) = delete;
  // Stops the threads that Start() created and waits for them to exit.
  ~Hub();

  // Starts the "watch-N" threads, each of which serves one shard. Tests may skip Start() and run
  // each shard_task() themselves.
  void Start(Executor& executor);
  // Returns the number of shards, as set by HubOptions::shards.
  int shard_count() const;
  // Returns the Task that serves one shard. Tests and the simulator run these tasks themselves
  // instead of calling Start().
  // REQUIRES: 0 <= shard < shard_count().
  Task& shard_task(int shard);
  // Aborts the process if the state of any stream or watcher is inconsistent.
  // REQUIRES: no shard_task() is running.
  void CheckInvariants() const;

  // ---- Methods for the apply thread
  // Publishes the events of the next revisions, up to and including `revision`. Call this before
  // any client can read `revision`. Otherwise a client could read `revision`, start a watch for
  // future changes, and still receive the events of `revision`.
  //
  // `batches` may be empty, if no stream is open or the events are too large. A watcher that later
  // needs the omitted events reads them from the MVCC store.
  // REQUIRES: the batches have consecutive revisions, and the last one is at `revision`.
  void Publish(std::vector<mvcc::EventBatch> batches, int64_t revision);
  // Announces a compaction to `revision`. The compacted events stay readable for a limited time, so
  // that the existing watchers can still receive them. Call this after Publish(), and before any
  // reader can see the compaction.
  void BeforeCompaction(int64_t revision);
  // Returns true if any stream is open. While no stream is open, the caller does not need to
  // collect events for Publish().
  bool has_open_streams() const;
  // Cancels every watcher with a "compacted" response, so that clients list their keys again at
  // `revision` or later. Call this if this member's data has diverged from the rest of the cluster,
  // because clients may have received wrong events.
  void CancelAllAsCompacted(int64_t revision);
  // Ends every open stream, so that its client reconnects to another member. Used when this
  // member's store is faulty, because no events are published until the store is replaced. Each
  // stream queues no further responses, and fails with `error` once its buffered responses have
  // been written.
  void EndAllStreams(Error error);
  // Reports that users or roles have changed. The hub calls StreamSink::CheckAccess() for each
  // watcher before it sends an event that is published later, and in any case within 250 ms.
  void OnAccessChanged();
  // Tells the hub that a Raft snapshot has replaced the store, which is now at `revision`. Watchers
  // stay open, and read the revisions that they missed from the new store.
  // REQUIRES: Params::history already reads from the new store.
  void Reset(int64_t revision);

  // ---- Methods for the RPC layer
  // Opens a watch stream. The hub passes the stream's responses to `sink`, which writes them to the
  // client. Returns nullopt if the hub's request queue is full. The caller should then end the gRPC
  // call with kTooManyRequests.
  std::optional<StreamId> OpenStream(std::shared_ptr<StreamSink> sink, StreamOptions options = {});
  // Queues a client's request to create a watcher. The hub later sends a response with `created`
  // set. If the hub rejects the request, the response also has `canceled` set. The possible reasons
  // are a failed permission check, a negative start revision, an empty range, a duplicate watch ID,
  // or reaching HubOptions::watcher_bytes_max.
  //
  // Returns false if too many requests are already queued. The caller should then end the gRPC call
  // with kTooManyRequests.
  [[nodiscard]] bool Create(StreamId stream, CreateRequest request);
  // Queues a client's request to cancel a watcher. The hub later sends a response with `canceled`
  // set. As in etcd, an unknown `watch_id` gets no response. Returns false if too many requests are
  // already queued.
  [[nodiscard]] bool Cancel(StreamId stream, int64_t watch_id);
  // Queues a client's request for a progress notification. The hub responds with watch ID -1 and a
  // revision that all watchers of the stream have reached. A stream without watchers gets no
  // notification. Returns false if too many requests are already queued.
  [[nodiscard]] bool Progress(StreamId stream);
  // Reports a revision read: a response that tells `owner` nothing but the current `revision`. The
  // Kubernetes API server then waits for its watch to get there. The owner's stream that last
  // requested progress gets a follow-up notification, unless it already knows that revision.
  void OnRevisionRead(uint64_t owner, int64_t revision);
  // Reports revision reads that other members have served. The streams with their topics get a
  // follow-up notification once this member has that revision. A full request queue drops them.
  void OnReadsElsewhere(const std::vector<RevisionRead>& reads);
  // Closes the stream and removes its watchers. This works even if the request queue is full.
  // Closing is asynchronous, so the hub may still call the stream's StreamSink after this method
  // returns.
  void CloseStream(StreamId stream);
  // Tells the hub that `bytes` more bytes from StreamSink::Send() have been written to the client
  // or discarded. This frees space in the stream's buffer for further responses.
  void OnDrained(StreamId stream, size_t bytes);
  // Calls `visit` for each watcher. This method is thread-safe and returns immediately. Each shard then
  // calls its own copy of `visit`, and destroys the copy afterwards. The caller must limit the number of
  // inspections in progress.
  void Inspect(const std::function<void(const WatcherState&)>& visit);

 private:
  struct Impl;
  std::unique_ptr<Impl> impl_;
};

}  // namespace mainstay::watch
