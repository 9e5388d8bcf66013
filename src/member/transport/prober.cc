#include "member/transport/prober.h"

#include <algorithm>
#include <utility>

#include "absl/time/time.h"
#include "fmt/format.h"

#include "base/common/coding.h"
#include "base/common/http_status.h"
#include "base/common/json.h"
#include "base/common/json_writer.h"
#include "base/common/log.h"
#include "base/common/time_text.h"

namespace mainstay::transport {
namespace {

constexpr std::string_view kRoundTrips = "etcd_network_peer_round_trip_time_seconds";
// etcd warns at the same difference, so operators get the warning in the same cases.
constexpr std::chrono::nanoseconds kClockDifferenceMax = std::chrono::seconds(1);
// The ProbeTable gets the least round-trip time of this many probes, because a single probe can
// include the time to connect. More probes would show a link that has become slow later.
constexpr size_t kRecentProbes = 4;

}  // namespace

std::string ProbeResponse(WallTime now) {
  const std::string time = FormatWallTime(kRfc3339Nanos, now);
  return JsonObject().Add("OK", true).Add("Now", time).Finish() + "\n";
}

std::optional<WallTime> ParseProbeResponse(std::string_view json) {
  const Json response(json);
  absl::Time now;
  if (!response["OK"].Bool() ||
      !absl::ParseTime(absl::RFC3339_full, response["Now"].String(), &now, nullptr)) {
    return std::nullopt;
  }
  // Clamp the time that the peer sent, so that an absurd value cannot overflow the calculation of
  // the clock drift. The upper bound lies in the year 2116, and leaves half of the range for that
  // calculation.
  return WallTime(std::clamp<int64_t>(absl::ToUnixNanos(now), 0, INT64_MAX / 2));
}

// The histogram has etcd's name and buckets, so that existing dashboards and alerts work.
Prober::Prober(LinkRef link)
    : Requester(link),
      labels_({{"To", HexId(link.remote.value())}}),
      round_trips_(link.context.metrics.AddHistogram(kRoundTrips,
                                                     "Round-Trip-Time histogram between peers",
                                                     ExponentialBuckets(0.0001, 2, 16),
                                                     labels_)),
      timer_(link.context.loop) {
  ScheduleProbe();
}

Prober::~Prober() {
  link_.context.metrics.Remove(kRoundTrips, labels_);
  link_.context.probes.Erase(link_.remote);
}

void Prober::ScheduleProbe() {
  timer_.Set(kProbeInterval, [this] {
    ScheduleProbe();
    Probe();
  });
}

void Prober::Probe() {
  if (link_.urls.size() == 0) {
    return;
  }
  sent_at_ = link_.context.loop.clock().Now();
  net::ClientRequest request;
  request.path = "/raft/probing";
  request.headers = HeadersOf(link_.context.identity);
  // A probe must end before the next one replaces it, or its failure would never be reported. Any
  // fraction below 1 would do.
  request.timeout = kProbeInterval * 3 / 4;
  // On a new connection, the probe would measure the TCP and TLS handshakes too. It uses the client
  // of the streams, and so also keeps a connection ready for the POST requests that replace a
  // broken stream (EnvelopePoster).
  request.reuse = true;
  Start(link_.context.streams, link_.urls.Pick(), std::move(request));
}

void Prober::OnEnd(const net::Ended& ended) {
  const std::optional<WallTime> theirs =
      ended.ok() && status_ == kHttpOk ? ParseProbeResponse(body_) : std::nullopt;
  if (theirs) {
    const std::chrono::nanoseconds round_trip = link_.context.loop.clock().Now() - sent_at_;
    // Smooth the round-trip time as etcd and TCP (RFC 6298) do. A new sample has the weight 1/8, so
    // one slow probe does not set off an alert. The first is taken as it is, or the result would
    // start far too low.
    smoothed_ = smoothed_.count() == 0 ? round_trip : (7 * smoothed_ + round_trip) / 8;
    round_trips_.Observe(Seconds(smoothed_));
    healthy_ = true;
    // The peer read its clock at some point during this round trip. Assume the middle.
    const std::chrono::nanoseconds error = round_trip / 2;
    const std::chrono::nanoseconds drift = link_.context.loop.clock().WallNow() - error - *theirs;
    recent_.push_back(round_trip);
    if (recent_.size() > kRecentProbes) {
      recent_.pop_front();
    }
    // `drift` is how far this member's clock is ahead, but the table holds how far the peer's is.
    link_.context.probes.Set(
        link_.remote, {std::ranges::min(recent_), -drift, error, static_cast<int>(recent_.size())});
    // Warn only about drift that is certain. A slow response alone must not look like a wrong
    // clock.
    if (std::chrono::abs(drift) - error > kClockDifferenceMax) {
      MS_LOG(kWarn, "prober found high clock drift")
          .Hex("remote-peer-id", link_.remote.value())
          .Duration("clock-drift", drift)
          .Duration("rtt", smoothed_);
    }
    return;
  }
  // An unreachable peer must not keep showing its last good measurement.
  link_.context.probes.Erase(link_.remote);
  const std::string reason = ended.ok() ? fmt::format("HTTP status {}", status_) : ended.reason;
  if (std::exchange(healthy_, false)) {
    MS_LOG(kWarn, "prober detected unhealthy status")
        .Hex("remote-peer-id", link_.remote.value())
        .Duration("rtt", smoothed_)
        .Error(reason);
  }
  // Move on to the peer's next URL, so that one dead address does not hide a working one.
  link_.urls.Failed(url_);
}

}  // namespace mainstay::transport
