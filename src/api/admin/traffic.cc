// Implements Admin.Traffic. Only the member that serves a read knows about it, so all are asked.
#include <algorithm>
#include <chrono>
#include <map>
#include <string>
#include <utility>

#include "api/admin/fanout.h"
#include "api/admin/service.h"
#include "api/admin/usage_report.h"
#include "api/rpc/recent_traffic.h"
#include "member/space/prefix_usage.h"

namespace mainstay::api::admin {
namespace {

// A part has up to this many rows whatever the limit is, because a row that is light on each member
// can be heavy in the sum.
constexpr int kReadRowsMax = 1000;

bool ReadsMore(const ReadCount& a, const ReadCount& b) {
  return a.reads_per_second() * kBytesPerRead + a.bytes_per_second() >
         b.reads_per_second() * kBytesPerRead + b.bytes_per_second();
}

void AddReads(const ReadCount& from, ReadCount& to) {
  to.set_reads(to.reads() + from.reads());
  to.set_reads_per_second(to.reads_per_second() + from.reads_per_second());
  to.set_bytes_per_second(to.bytes_per_second() + from.bytes_per_second());
  to.set_slowest_seconds(std::max(to.slowest_seconds(), from.slowest_seconds()));
}

void FillLatency(LatencySummary* to, const LatencyHistogram::Summary& from) {
  to->set_count(static_cast<int64_t>(from.count));
  to->set_median_seconds(from.median_seconds);
  to->set_p99_seconds(from.p99_seconds);
  to->set_slowest_seconds(from.slowest_seconds);
}

// Adds a row to `part` for each method with which `group` was read.
void AddReadRows(const KeySchema& schema,
                 std::string_view group,
                 const ReadsByMethod& tallies,
                 TrafficResponse& part) {
  const double window = std::max(1.0, static_cast<double>(part.window_millis()) / 1000);
  for (size_t method = 0; method < tallies.size(); ++method) {
    const ReadTally& tally = tallies[method];
    if (tally.reads == 0) {
      continue;
    }
    ReadCount& row = *part.add_reads();
    row.set_name(member::PrintablePrefix(group));
    row.set_resource(member::PrintablePrefix(schema.ResourceOf(group)));
    row.set_method(std::string(kReadMethodNames[method]));
    row.set_reads(static_cast<int64_t>(tally.reads));
    row.set_reads_per_second(static_cast<double>(tally.reads) / window);
    row.set_bytes_per_second(static_cast<double>(tally.bytes) / window);
    row.set_slowest_seconds(tally.slowest_seconds);
    AddReads(row, *part.mutable_total());
  }
}

TrafficResponse OwnTraffic(Service& admin, const TrafficRequest& asked) {
  constexpr int64_t kSecondsMax = RecentTraffic::kWindowMax.count();
  const TrafficCounts counts = admin.services().clients().Traffic(
      std::chrono::seconds(RequestedOr(asked.window_seconds(), kSecondsMax, kSecondsMax)));
  TrafficResponse part;
  part.set_window_millis((admin.clock().Now() - counts.since) / std::chrono::milliseconds(1));
  for (const auto& [group, tallies] : counts.groups) {
    if (group.starts_with(asked.prefix()) || asked.prefix().starts_with(group)) {
      AddReadRows(*admin.server().options().key_schema, group, tallies, part);
      if (group.size() < asked.prefix().size()) {
        part.set_widened_prefix(member::PrintablePrefix(group));
      }
    }
  }
  KeepFirst(*part.mutable_reads(), kReadRowsMax, ReadsMore);
  MemberLatency& latency = *part.add_latencies();
  FillLatency(latency.mutable_gets(), counts.gets.Summarize());
  FillLatency(latency.mutable_lists(), counts.lists.Summarize());
  FillLatency(latency.mutable_writes(), counts.writes.Summarize());
  if (!admin.server().options().unsafe_no_fsync) {
    FillLatency(latency.mutable_syncs(), admin.server().GetActivity().syncs);
  }
  return part;
}

void TrafficPart(Service& admin, const TrafficRequest& asked, PartDone done) {
  RunPartInPool(
      admin.services(), [&admin, asked] { return OwnTraffic(admin, asked).SerializeAsString(); },
      std::move(done));
}

void Traffic(const CallPtr& call, const TrafficRequest& asked) {
  const int limit = std::min(RowLimit(asked.limit()), kReadRowsMax);
  AskAllMembers<TrafficResponse>(call, asked, [call, limit](MemberParts<TrafficResponse> all) {
    TrafficResponse response;
    std::map<std::pair<std::string_view, std::string_view>, ReadCount> sums;
    for (auto& [member, part] : all.parts) {
      response.set_window_millis(std::max(response.window_millis(), part.window_millis()));
      if (!part.widened_prefix().empty()) {
        response.set_widened_prefix(part.widened_prefix());
      }
      AddReads(part.total(), *response.mutable_total());
      for (const ReadCount& row : part.reads()) {
        if (const auto [sum, is_new] = sums.try_emplace({row.name(), row.method()}, row); !is_new) {
          AddReads(row, sum->second);
        }
      }
      for (MemberLatency& latency : *part.mutable_latencies()) {
        latency.set_member(member);
        *response.add_latencies() = latency;
      }
    }
    for (auto& [name, sum] : sums) {
      *response.add_reads() = std::move(sum);
    }
    KeepFirst(*response.mutable_reads(), limit, ReadsMore);
    response.mutable_missing()->Swap(&all.missing);
    ReplyWith(call, response);
  });
}

}  // namespace

void AddTrafficMethods(Service& admin) {
  admin.Add("Traffic", When::kAlways, Traffic, TrafficPart);
}

}  // namespace mainstay::api::admin
