// Watch delivers the changes to a key or a range of keys, and reconnects automatically when its
// connection is lost. Create it with Client::StartWatch().
//
// Role        A background thread reads the gRPC stream and queues the responses for Next(). Each
//             event is delivered exactly once, in revision order.
// Invariants  I1 After a stream is lost, the watch resumes after the last revision that it queued.
//             I2 The fragments of a response are reassembled before the response is delivered.
// Threads     Only one thread at a time may call Next(). The other methods are thread-safe.
// Errors      If the watch fails, its last response has `canceled` set, and `status` has the
//             reason.
// Limits      WatchOptions::pending_max limits the number of queued responses.
#pragma once

#include <chrono>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/status.h"

#include "proto/etcdserverpb/rpc.pb.h"

namespace mainstay::client {

class Transport;

// Settings for Client::StartWatch(). Most fields mirror etcd's WatchCreateRequest.
struct WatchOptions {
  std::string key;  // The key to watch, or the first key of the range.
  // The exclusive end of the range. If this is empty, only `key` is watched. Use PrefixEnd() to
  // watch a prefix.
  std::string range_end = {};
  // The first revision to report. 0 reports only the changes after the watch is created.
  int64_t start_revision = 0;
  bool prev_kv = false;  // Includes the previous key-value in each event.
  // Makes the server send periodic progress notifications while there are no events.
  bool progress_notify = false;
  bool no_put = false;     // Filters out PUT events.
  bool no_delete = false;  // Filters out DELETE events.
  bool fragment = false;  // Allows the server to split a large response into several gRPC messages.
  // If true, a member that has no leader closes the stream. The watch then reopens the stream at
  // the next endpoint. After as many refusals in a row as there are endpoints, the watch fails with
  // Unavailable "etcdserver: no leader".
  bool require_leader = false;
  // Maximum number of responses that may be queued for Next(). A large response counts more than
  // once: one extra for every 256 KiB of events. When the queue is full, the watch stops reading
  // from the server, so no events are lost.
  size_t pending_max = 1024;
};

// One result of Watch::Next(): a batch of events, a progress notification, or the final error.
struct WatchResult {
  etcdserverpb::ResponseHeader header;
  std::vector<mvccpb::Event> events;  // The events, in revision order.
  // If the watch was canceled because a revision that it needs has been compacted, this is the
  // revision of that compaction. Otherwise it is 0.
  int64_t compact_revision = 0;
  bool canceled = false;      // True if the watch has failed. No further responses follow.
  std::string cancel_reason;  // The server's reason for canceling the watch, if it gave one.
  absl::Status status;        // The error that ended the watch. OK unless `canceled` is true.
  // Returns true for a progress notification, which promises that all events up to
  // header.revision() have been delivered.
  bool IsProgress() const { return !canceled && events.empty(); }
};

// One watch on its own gRPC stream. It corresponds to Watcher.Watch() in etcd's Go client.
class Watch {
 public:
  // For internal use. Applications call Client::StartWatch().
  Watch(std::shared_ptr<Transport> transport, WatchOptions options);
  // Cancels the watch and waits for the background thread.
  ~Watch();
  Watch(const Watch&) = delete;
  Watch& operator=(const Watch&) = delete;

  // Waits for the next response and returns it. Returns nullopt if the watch has ended and no
  // responses remain, or if `timeout` expires. done() distinguishes the two cases. A zero `timeout`
  // waits forever.
  std::optional<WatchResult> Next(std::chrono::nanoseconds timeout = {});
  // Returns true if the watch has ended and Next() has returned all queued responses.
  bool done() const;
  // Requests a progress notification from the server. The notification arrives through Next(). If
  // the watch is not connected, the request is sent once it is.
  void RequestProgress();
  // Ends the watch. Next() still returns the responses that are already queued.
  void Cancel();

 private:
  class Impl;
  std::unique_ptr<Impl> impl_;
};

}  // namespace mainstay::client
