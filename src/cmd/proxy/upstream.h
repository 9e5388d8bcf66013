// Upstream: the proxy's gRPC calls to the members, as bytes, without blocking the loop.
//
// Role        Gives each call to the next connected endpoint. It repeats nothing: a call that breaks
//             ends as Unavailable, and the client decides, as it would with a member.
// Threads     The loop's. One thread of its own waits for gRPC and posts to the loop.
// Ownership   Destroying an UpstreamCall cancels it and silences its handlers, also from inside one.
// Limits      65,536 calls. A call waits five seconds for a connected endpoint. Callers bound what
//             they write.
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

// The client's metadata that changes what a member answers. Only equal ones may share a stream.
struct CallerMetadata {
  std::string token{};
  bool require_leader = false;
  std::string key() const { return (require_leader ? "L" : "-") + token + '\0'; }
};

struct UpstreamHead {
  std::string path;
  CallerMetadata caller{};
  std::optional<std::chrono::nanoseconds> timeout{};
};

class UpstreamCall {
 public:
  virtual ~UpstreamCall() = default;
  // These three are for streams. `last` closes our half.
  virtual void Write(Buffer message, bool last = false) = 0;
  virtual size_t queued_writes() const = 0;
  virtual void SetReadPaused(bool paused) = 0;
};

// No handler runs before the function that takes it has returned.
class Upstream {
 public:
  virtual ~Upstream() = default;
  virtual std::unique_ptr<UpstreamCall> Unary(UpstreamHead head,
                                              Buffer request,
                                              std::function<void(StatusOr<Buffer>)> done) = 0;
  virtual std::unique_ptr<UpstreamCall> Open(UpstreamHead head,
                                             std::function<void(Buffer)> on_message,
                                             std::function<void(Status)> on_end) = 0;
  // Calls under way keep their connections. After an error the old endpoints stay.
  virtual Status SetEndpoints(const std::vector<std::string>& endpoints) = 0;
  // Replaces all connections by new ones that use the TLS files as they are now. With
  // `end_streams`, streams on the old connections end as Unavailable. After an error nothing has
  // changed.
  virtual Status Reconnect(bool end_streams) = 0;
  // The first connected endpoint, or the first of all.
  virtual std::string PreferredEndpoint() = 0;
};

// It may be destroyed only while it has never had endpoints.
std::unique_ptr<Upstream> NewUpstream(net::Loop& loop,
                                      const client::Options& options,
                                      bool ping_without_calls);

}  // namespace mainstay::proxy
