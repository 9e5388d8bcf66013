#include "tests/bench/load/report.h"

#include "fmt/format.h"

namespace mainstay::bench {
namespace {

std::string Latencies(const LatencyHistogram& h) {
  return fmt::format(R"("p50_us":{},"p99_us":{},"p999_us":{},"max_us":{})", h.Quantile(0.5),
                     h.Quantile(0.99), h.Quantile(0.999), h.max());
}

}  // namespace

void PrintReport(const Options& o, const Tally& tally, const ServerUse& use) {
  const auto requests = static_cast<double>(tally.all.count());
  // In the watch workloads, CPU time is reported per event instead of per request.
  const double units = tally.events > 0 ? static_cast<double>(tally.events) : requests;
  const auto per = [](double amount, double count) { return count > 0 ? amount / count : 0; };
  fmt::print(
      R"({{"work":"{}","connections":{},"streams":{},"requests":{},"seconds":{:.4f},"per_second":{:.1f},{})",
      o.work, o.connections, o.streams, tally.all.count(), tally.seconds, requests / tally.seconds,
      Latencies(tally.all));
  fmt::print(R"(,"server_cpu_us":{:.2f},"cluster_cpu_us":{:.2f},"rss_kb":{},"peak_rss_kb":{})",
             per(use.cpu_us, units), per(use.cluster_cpu_us, units), use.rss_kb, use.peak_rss_kb);
  fmt::print(
      R"(,"disk_bytes_per_request":{:.0f},"response_bytes":{},"own_cpu_us":{:.2f},"failed":{})",
      per(static_cast<double>(use.disk_bytes), requests), tally.bytes, per(tally.own_cpu_us, units),
      tally.failed);
  fmt::print(R"(,"events":{},"events_per_second":{:.0f},"missing_events":{})", tally.events,
             static_cast<double>(tally.events) / tally.seconds, tally.missing_events);
  for (const auto& [event, count] : use.counted) {
    fmt::print(R"(,"{}":{:.3f})", event, per(static_cast<double>(count), requests));
  }
  if (tally.of_events.count() > 0) {
    fmt::print(R"(,"event_p99_us":{})", tally.of_events.Quantile(0.99));
  }
  fmt::print(R"(,"longest_gap_us":{})", tally.gaps.max());
  fmt::print("}}\n");
}

}  // namespace mainstay::bench
