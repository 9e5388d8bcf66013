// The limits, timeouts and dependencies that all Link objects share. A Link manages the connections
// to one peer. Except for ActiveTable and ProbeTable, everything here is used only on the "peer"
// event loop.
#pragma once

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <map>
#include <memory>

#include "base/common/metrics.h"
#include "base/env/clock.h"
#include "base/env/executor.h"
#include "member/transport/compression.h"
#include "member/transport/identity.h"
#include "member/transport/peer_table.h"
#include "member/transport/peers.h"
#include "net/client/client.h"
#include "net/io/loop.h"

namespace mainstay::transport {

// Maximum number of Raft messages queued for one outgoing stream. The limit keeps a slow peer from
// using up memory. This number and the next two are etcd's.
inline constexpr size_t kStreamQueueMax = 4096;
// Maximum number of Raft messages that wait to be sent to one peer as POST requests. POST requests
// are the fallback while no stream to the peer is open.
inline constexpr size_t kPipelineQueueMax = 64;
// Maximum number of concurrent POST requests that carry Raft messages to one peer.
inline constexpr size_t kPipelinePostsMax = 4;
// Maximum number of concurrent snapshot transfers. A member may send this many snapshots to each
// peer, and receive this many in total. Each transfer holds disk space. One would be too few,
// because a dead transfer that has not timed out yet would block its replacement.
inline constexpr size_t kSnapshotsMax = 4;
// A server may contact this member before it appears in the member list, for example when it has
// just joined. This is the maximum number of such servers that this member keeps track of. It is
// far above the size of a real cluster, and only stops senders that make up IDs.
inline constexpr size_t kRemotesMax = 64;
// Maximum number of concurrent non-Raft requests between members ("calls"), such as GET /version.
// Incoming and outgoing calls are counted separately. The round number bounds the connections and
// the memory that calls to or from a hanging peer can hold.
inline constexpr size_t kCallsMax = 1024;
// Maximum body size of a non-Raft request from a peer. etcd has the same limit for leases.
inline constexpr size_t kCallBytesMax = 64 << 10;
// Maximum body size of the response to a call, which is collected in memory.
inline constexpr size_t kCallResponseBytesMax = 64 << 20;
// The longest pause before a broken stream is dialed again. etcd dials at this interval too.
inline constexpr std::chrono::nanoseconds kRedialMax = std::chrono::milliseconds(100);
// How often the Prober measures each peer. The results serve only metrics and diagnostics. etcd
// probes at the same interval.
inline constexpr std::chrono::nanoseconds kProbeInterval = std::chrono::seconds(4);

struct LinkTimes {
  // Derives the times from the member's election timeout. A silent stream from a Mainstay member is
  // normally replaced before a follower would start an election. That does not hold for an election
  // timeout of 175 ms or less, because the times are computed from at least 200 ms.
  static LinkTimes For(std::chrono::nanoseconds election_timeout,
                       std::chrono::nanoseconds read,
                       std::chrono::nanoseconds write) {
    // With a shorter time, ordinary scheduling delays would look like a silent stream.
    const auto election =
        std::max<std::chrono::nanoseconds>(election_timeout, std::chrono::milliseconds(200));
    // etcd 3.7.5 closes a stream that is silent for its read timeout. Up to two intervals pass
    // between a message and the next keepalive frame, so a stream is silent for a third of `read`
    // at most. `silence` is seven intervals of an eighth, which is the most that ends before an
    // election timeout.
    return {.heartbeat = std::min(election / 8, read / 6),
            .silence = election * 7 / 8,
            .read = read,
            .write = write};
  }

  // An idle outgoing Raft stream sends a keepalive frame at this interval. Incoming streams are
  // checked for silence equally often.
  std::chrono::nanoseconds heartbeat;
  // A Raft stream from a Mainstay member is replaced after this much silence, or later if that
  // member announces a longer keepalive interval or the link is congested (stream_reader.cc). It
  // can be shorter than the election timeout, because Mainstay members send frequent keepalive
  // frames on an idle stream.
  std::chrono::nanoseconds silence;
  // The read timeout for a Raft stream from an etcd member, or from any other peer that does not
  // announce its keepalive interval. A replaced stream is also read until this timeout, because it
  // may only have been slow. Its delayed messages then still arrive.
  std::chrono::nanoseconds read;
  // The timeout for a POST request that carries a Raft message.
  std::chrono::nanoseconds write;
};

// Records when each peer became active. A peer is active while a Raft stream from that peer is up.
using ActiveTable = PeerTable<MonoTime>;

// Returns true if `headers` offer or confirm compression.
inline bool AgreesToCompress(const net::Headers& headers) {
  return headers.Get(kCompressionHeader) == kZstd;
}

struct LinkContext {
  // Returns the headers for a request to `peer`. They identify this member and its cluster. One
  // header also names this member's lineage, so that the peer can reject a mismatch.
  RequestHeaders HeadersFor(MemberId peer) const {
    RequestHeaders headers = HeadersOf(identity);
    headers.emplace_back(kLineageHeader, host.LineageClaimFor(peer));
    return headers;
  }

  net::Loop& loop;
  // The HTTP client for Raft streams, envelopes and health probes. Its short timeouts detect a dead
  // peer quickly.
  net::Client& streams;
  // The HTTP client for all other requests, including snapshots. Its long timeouts tolerate slow
  // transfers.
  net::Client& posts;
  WorkPool& pool;
  Host& host;
  MetricRegistry& metrics;
  ActiveTable& active;
  ProbeTable& probes;
  EntryCompressor& compressor;
  const Identity& identity;
  const LinkTimes times;
  // The most bytes that one outgoing queue holds. kStreamQueueMax alone would let large messages
  // for a slow peer use up the memory.
  const size_t queue_bytes_max;
};

// Holds the etcd_network_snapshot_* metrics for one snapshot transfer. The transfer counts as in
// flight while this object exists.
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
