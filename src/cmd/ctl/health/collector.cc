#include "cmd/ctl/health/collector.h"

#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <thread>

#include "base/common/backoff.h"
#include "base/env/random.h"
#include "client/admin_client.h"
#include "cmd/ctl/health/endpoint_identity.h"

namespace mainstay::cmd {
namespace {

constexpr std::chrono::seconds kUnhealthyEndpointWait{2};
constexpr std::chrono::seconds kListingWait{2};
constexpr std::chrono::seconds kListingReuse{30};
constexpr std::chrono::milliseconds kListingPauseMin{10};
constexpr std::chrono::milliseconds kListingPauseMax{250};

template <class Response>
StatusOr<Response> AskAdmin(const ConnectedSession& to, const google::protobuf::Message& request) {
  return client::AdminClient(*to.client).Call<Response>(request, to.session.Timed());
}

}  // namespace

StatusOr<ClusterFacts> FactCollector::Collect(const DiagnosticsRequest& diagnostics) {
  ClusterFacts facts;
  MS_ASSIGN_OR_RETURN(facts.status, AskAdmin<ClusterStatusResponse>(to_, ClusterStatusRequest()));
  ClientsRequest clients;
  clients.set_order(ClientsRequest::CERTIFICATE_EXPIRY);
  clients.set_limit(kDiagnosedRowsMax);
  UsageRequest usage;
  usage.set_samples(true);
  client::AdminClient admin(*to_.client);
  // Two methods wait until the endpoint is ready or has a leader, which must not delay the verdict.
  const bool healthy = std::ranges::all_of(
      facts.status.members(), [](const MemberReport& member) { return member.problem().empty(); });
  const client::CallOptions brief =
      healthy ? to_.session.Timed() : client::CallOptions{kUnhealthyEndpointWait};
  StatusOr<DiagnosticsResponse> measured;
  {
    // A member that hangs delays most of these calls, so they run at the same time.
    const std::jthread calls[] = {
        std::jthread([&] { facts.split = CheckOneCluster(to_.session); }),
        std::jthread([&] { measured = AskAdmin<DiagnosticsResponse>(to_, diagnostics); }),
        std::jthread([&] { facts.clients = AskAdmin<ClientsResponse>(to_, clients); }),
        std::jthread([&] { facts.usage = admin.Call<UsageResponse>(usage, brief); }),
        std::jthread([&] {
          facts.quotas = facts.status.failure_tolerance() < 0
                             ? Unavailable("no quorum")
                             : admin.Call<QuotaListResponse>(QuotaListRequest(), brief);
        })};
    facts.backups = CollectBackups();
  }
  if (measured.ok()) {
    facts.diagnostics = *std::move(measured);
    return facts;
  }
  for (const MemberReport& member : facts.status.members()) {
    MissingMember& missing = *facts.diagnostics.add_missing();
    missing.set_name(member.name());
    missing.set_reason(fmt::format("could not be asked ({})", Message(measured.status())));
  }
  return facts;
}

BackupFacts FactCollector::CollectBackups() {
  BackupFacts facts;
  facts.cluster = AskAdmin<BackupResponse>(to_, BackupStatusRequest());
  const MemberBackups* const reader =
      facts.cluster.ok() ? BestInformedMember(*facts.cluster) : nullptr;
  if (reader == nullptr) {
    return facts;
  }
  facts.reader = *reader;
  if (reader->lease_read_ms() == 0 || !ReachesTarget(*reader)) {
    facts.listing = Unavailable(reader->name() + " has not reached its backups");
    return facts;
  }
  MutexLock lock(mu_);
  if (SystemClock().Now() >= listing_.expires || reader->id() != listing_.reader.id() ||
      reader->last_backup().name() != listing_.reader.last_backup().name()) {
    listing_ = ListNewest(*reader);
  }
  facts.reader = listing_.reader;
  facts.listing = listing_.result;
  return facts;
}

FactCollector::Listing FactCollector::ListNewest(const MemberBackups& reader) const {
  BackupListRequest request = NewListRequest(reader, /*current_only=*/true);
  request.set_newest_only(true);
  const Clock& clock = SystemClock();
  Backoff polls(kListingPauseMin, kListingPauseMax);
  const MonoTime end = clock.Now() + kListingWait;
  while (clock.Now() < end) {
    const auto response = AskAdmin<BackupResponse>(to_, request);
    if (!response.ok()) {
      return {reader, Unavailable(Message(response.status()))};
    }
    if (auto result = ListingIn(*response)) {
      Listing out{reader, *std::move(result), clock.Now() + kListingReuse};
      // A shared listing can be older than `reader`, and then lacks the WAL archived since.
      for (const MemberBackups& member : response->members()) {
        if (member.has_job()) {
          out.reader.set_time_ms(member.job().began_ms());
          out.reader.set_archived_revision(member.job().archived_revision());
        }
      }
      return out;
    }
    std::this_thread::sleep_for(polls.NextPause());
  }
  return {reader, Unavailable(reader.name() + " is still listing the target")};
}

BackupListRequest NewListRequest(const MemberBackups& reader, bool current_only) {
  BackupListRequest request;
  request.set_request_id(SystemRandom().Next64() | 1);
  request.set_member_id(reader.id());
  request.set_current_only(current_only);
  return request;
}

std::optional<StatusOr<BackupListing>> ListingIn(const BackupResponse& response) {
  for (const MemberBackups& member : response.members()) {
    const BackupJob& job = member.job();
    if (job.state() == BackupJob::DONE) {
      return job.listing();
    }
    if (job.state() == BackupJob::FAILED) {
      const std::string text = member.name() + " cannot list the target: " + job.error();
      return job.refused() ? Unavailable(text) : FailedPrecondition(text);
    }
  }
  return std::nullopt;
}

}  // namespace mainstay::cmd
