// Upstream makes the gRPC proxy's calls to the cluster's members. Calls are asynchronous, and
// messages are passed as raw bytes.
//
// Role        Calls are distributed round-robin over the connected endpoints. Upstream never
//             retries. A broken call fails with Unavailable, and the client decides whether to
//             retry, as it would without the proxy.
// Threads     All methods and callbacks run on the proxy's event loop. A background thread polls
//             gRPC's completion queue and posts the events to that loop.
// Ownership   Destroying an UpstreamCall cancels it, and its callbacks are not called again. A
//             callback may destroy its own call.
// Limits      At most 65,536 calls run at once. A call waits up to five seconds for a connected
//             endpoint. Queued writes are unbounded, so callers must limit them.
#pragma once

#include <chrono>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "base/common/buffer.h"
#include "base/common/status.h"
#include "net/io/loop.h"

namespace mainstay::client {
struct Options;
}

namespace mainstay::proxy {

// The parts of a client's gRPC metadata that can affect a member's response. Two client calls may
// share a stream to a member, or a cache entry, only if their CallerMetadata is equal.
struct CallerMetadata {
  std::string token{};
  bool require_leader = false;
  bool retries = false;  // The client repeats a call that a stalled member has sent away.
  std::string key() const {
    return std::string(require_leader ? "L" : "-") + (retries ? "R" : "-") + token + '\0';
  }
};

// The method, metadata and timeout of a call to a member.
struct UpstreamHead {
  std::string path;
  CallerMetadata caller{};
  std::optional<std::chrono::nanoseconds> timeout{};
};

// The handle of a call to a member. Destroying the handle cancels the call. The methods may be used
// only on streaming calls.
class UpstreamCall {
 public:
  virtual ~UpstreamCall() = default;
  // Queues a request message. If `last` is true, the sending side is closed after it.
  virtual void Write(Buffer message, bool last = false) = 0;
  // Returns the number of request messages that have not been passed to gRPC yet.
  virtual size_t queued_writes() const = 0;
  // Stops or resumes reading response messages from the member.
  virtual void SetReadPaused(bool paused) = 0;
};

// The proxy's connections to the members. Unary() and Open() never run their callbacks
// synchronously.
class Upstream {
 public:
  virtual ~Upstream() = default;
  // Starts a unary call. `done` receives the response or the error.
  virtual std::unique_ptr<UpstreamCall> Unary(UpstreamHead head,
                                              Buffer request,
                                              std::function<void(StatusOr<Buffer>)> done) = 0;
  // Starts a streaming call. `on_message` receives each response, and `on_end` the final status.
  virtual std::unique_ptr<UpstreamCall> Open(UpstreamHead head,
                                             std::function<void(Buffer)> on_message,
                                             std::function<void(Status)> on_end) = 0;
  // Replaces the endpoints. Calls in progress keep their connections. On error, the old endpoints
  // stay in use.
  virtual Status SetEndpoints(const std::vector<std::string>& endpoints) = 0;
  // Replaces all connections with new ones that use the current TLS files. If `end_streams` is
  // true, streams on the old connections fail with Unavailable. On error, nothing changes.
  virtual Status Reconnect(bool end_streams) = 0;
  // Returns the member from which to fetch /metrics: the first connected endpoint, or the first
  // endpoint if none is connected.
  virtual std::string PreferredEndpoint() = 0;
};

// Creates an Upstream that has no endpoints yet. Once SetEndpoints() has succeeded, the Upstream
// has pending gRPC operations and must never be destroyed.
std::unique_ptr<Upstream> NewUpstream(net::Loop& loop,
                                      const client::Options& options,
                                      bool ping_without_calls);

}  // namespace mainstay::proxy
