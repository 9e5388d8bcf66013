// What the links to all other members share. Everything here lives on the loop "peer".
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

// ---- numbers that no flag sets; etcd's where it has them
inline constexpr size_t kStreamQueueMax = 4096;    // messages that wait for one stream
inline constexpr size_t kPipelineQueueMax = 64;    // messages that wait for a POST
inline constexpr size_t kPipelinePostsMax = 4;     // POSTs under way to one member
inline constexpr size_t kSnapshotsMax = 4;         // under way to one member, and from all
inline constexpr size_t kRemotesMax = 64;          // senders that are no members yet
inline constexpr size_t kCallsMax = 1024;          // calls under way, each direction
inline constexpr size_t kCallBytesMax = 64 << 10;  // of a call's body
inline constexpr size_t kCallAnswerMax = 64 << 20;
inline constexpr std::chrono::nanoseconds kRedialMax = std::chrono::milliseconds(100);
inline constexpr std::chrono::nanoseconds kProbeInterval = std::chrono::seconds(4);

struct LinkTimes {
  // Each of our streams sends something at least this often.
  std::chrono::nanoseconds heartbeat;
  // The read timeout for a member that announces its heartbeat interval.
  std::chrono::nanoseconds silence;
  // The read timeout for members that do not, such as etcd's.
  std::chrono::nanoseconds read;
  std::chrono::nanoseconds write;
};

// Since when links are up, for all threads.
class ActiveTable {
 public:
  // kNever: it is down.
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
  net::Client& streams;  // gives a silent server up soon
  net::Client& posts;    // for requests with a body that may take its time
  WorkPool& pool;
  Host& host;
  MetricRegistry& metrics;
  ActiveTable& active;
  const Identity& identity;
  const LinkTimes times;
  const size_t queue_bytes_max;
};

// etcd's metrics of one snapshot transfer, which counts as in flight while this object lives.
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
