// LeaseKeeper keeps one lease alive from a background thread. Create it with Client::KeepAlive().
//
// Role        The keeper renews the lease immediately, and then each time a third of the TTL has
//             passed. It uses one LeaseKeepAlive stream, which it reopens if the stream breaks.
//             If a member is silent for half of the remaining TTL, the keeper tries another
//             endpoint.
// Threads     Only one thread at a time may call Next(). The other methods are thread-safe.
// Errors      The keeper stops when the lease is gone, when no member responds before the lease's
//             TTL runs out, or when the server returns a permanent error (see status()). Until the
//             first renewal succeeds, the keeper assumes a TTL of 5 seconds.
// Limits      The keeper buffers the 16 newest responses and drops older ones, so the application
//             does not have to call Next().
#pragma once

#include <chrono>
#include <cstdint>
#include <memory>
#include <optional>

#include "absl/status/status.h"

#include "proto/etcdserverpb/rpc.pb.h"

namespace mainstay::client {

class Transport;

// Renews one lease in the background, like Lease.KeepAlive() in etcd's Go client.
class LeaseKeeper {
 public:
  // For internal use. Applications call Client::KeepAlive().
  LeaseKeeper(std::shared_ptr<Transport> transport, int64_t lease);
  // Stops the renewals and waits for the background thread. The lease is not revoked.
  ~LeaseKeeper();
  LeaseKeeper(const LeaseKeeper&) = delete;
  LeaseKeeper& operator=(const LeaseKeeper&) = delete;

  // Waits for the response to the next renewal and returns it. Returns nullopt if the keeper has
  // stopped and no responses remain, or if `timeout` expires. A zero `timeout` waits forever.
  std::optional<etcdserverpb::LeaseKeepAliveResponse> Next(std::chrono::nanoseconds timeout = {});
  // Returns true if the keeper has stopped and Next() has returned all buffered responses.
  bool done() const;
  // Returns the server error that stopped the keeper, such as a failed login. Returns OK in all
  // other cases, including an expired or revoked lease and an unreachable cluster.
  absl::Status status() const;
  // Stops the renewals and wakes up Next(). The lease then expires when its TTL runs out.
  void Stop();

 private:
  class Impl;
  std::unique_ptr<Impl> impl_;
};

}  // namespace mainstay::client
