// The limits, timeouts and dependencies that the links to all peers share. Except for ActiveTable,
// everything here is used only on the "peer" event loop.
#pragma once

#include <chrono>
#include <cstddef>
#include <map>
#include <memory>

#include "base/common/metrics.h"
#include "base/common/mutex.h"
#include "base/env/clock.h"
#include "base/env/executor.h"
#include "member/transport/identity.h"
#include "member/transport/peers.h"
#include "net/client/client.h"
#include "net/io/loop.h"

namespace mainstay::transport {

// Fixed limits. Where etcd has an equivalent limit, the value is the same.
inline constexpr size_t kStreamQueueMax = 4096;  // Messages queued for one stream.
inline constexpr size_t kPipelineQueueMax = 64;  // Messages queued for one Pipeline.
inline constexpr size_t kPipelinePostsMax = 4;  // Concurrent POST requests to one member.
// Concurrent snapshot transfers to each member, and from all members together.
inline constexpr size_t kSnapshotsMax = 4;
inline constexpr size_t kRemotesMax = 64;  // Links to senders that are not members yet.
inline constexpr size_t kCallsMax = 1024;  // Concurrent calls in each direction.
inline constexpr size_t kCallBytesMax = 64 << 10;  // Body size of an incoming call.
inline constexpr size_t kCallResponseBytesMax = 64 << 20;
inline constexpr std::chrono::nanoseconds kRedialMax = std::chrono::milliseconds(100);
inline constexpr std::chrono::nanoseconds kProbeInterval = std::chrono::seconds(4);

struct LinkTimes {
  // The longest interval between two frames on an outgoing stream.
  std::chrono::nanoseconds heartbeat;
  // The read timeout for a member that announces its heartbeat interval.
  std::chrono::nanoseconds silence;
  // The read timeout for a member that does not announce a heartbeat interval, such as etcd.
  std::chrono::nanoseconds read;
  // The timeout for a POST request that carries a Raft message.
  std::chrono::nanoseconds write;
};

// Records since when each peer has been continuously active. It is thread-safe.
class ActiveTable {
 public:
  // Records that `peer` has been active since `since`. kNever marks it as inactive.
  void Set(MemberId peer, MonoTime since) {
    MutexLock lock(mu_);
    if (since == kNever) {
      since_.erase(peer);
    } else {
      since_[peer] = since;
    }
  }
  MonoTime Get(MemberId peer) const {
    MutexLock lock(mu_);
    const auto found = since_.find(peer);
    return found == since_.end() ? kNever : found->second;
  }

 private:
  mutable Mutex mu_;
  std::map<MemberId, MonoTime> since_ ABSL_GUARDED_BY(mu_);
};

struct LinkContext {
  // Returns the headers of a request to `peer`: this member's identity and history.
  RequestHeaders HeadersFor(MemberId peer) const {
    RequestHeaders headers = HeadersOf(identity);
    headers.emplace_back(kHistoryHeader, host.HistoryClaimFor(peer));
    return headers;
  }

  net::Loop& loop;
  net::Client& streams;  // For streams and probes. It detects a dead server quickly.
  net::Client& posts;  // For messages, snapshots and calls. It tolerates slow transfers.
  WorkPool& pool;
  Host& host;
  MetricRegistry& metrics;
  ActiveTable& active;
  const Identity& identity;
  const LinkTimes times;
  const size_t queue_bytes_max;
};

// Updates etcd's metrics for one snapshot transfer. The transfer counts as in flight while this
// object exists.
struct SnapshotMetrics {
  // `verb` is "send" or "receive".
  SnapshotMetrics(MetricRegistry& r, const std::string& verb, const MetricLabels& peer)
      : success(r.AddCounter("etcd_network_snapshot_" + verb + "_success",
                             "Total number of successful snapshot " + verb + "s",
                             peer)),
        failures(r.AddCounter("etcd_network_snapshot_" + verb + "_failures",
                              "Total number of snapshot " + verb + " failures",
                              peer)),
        inflight(r.AddGauge("etcd_network_snapshot_" + verb + "_inflights_total",
                            "Total number of inflight snapshot " + verb + "s",
                            peer)),
        seconds(r.AddHistogram("etcd_network_snapshot_" + verb + "_total_duration_seconds",
                               "Total latency distributions of v3 snapshot " + verb + "s",
                               ExponentialBuckets(0.1, 2, 10),
                               peer)) {
    inflight.Add(1);
  }
  ~SnapshotMetrics() { inflight.Add(-1); }
  Counter& success;
  Counter& failures;
  Gauge& inflight;
  Histogram& seconds;
};

}  // namespace mainstay::transport
