// Implements `status`, which etcdctl does not have.
#include "cmd/ctl/health/status_command.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/common/coding.h"
#include "base/common/text.h"
#include "client/admin_client.h"
#include "cmd/ctl/admin_output.h"
#include "cmd/ctl/commands.h"
#include "cmd/ctl/health/endpoint_identity.h"
#include "proto/mainstay/status.pb.h"

namespace mainstay::cli {
namespace {

constexpr int kLeaderChangesShown = 5;

std::string BackupLine(const ClusterStatusResponse& status) {
  bool enabled = false;
  int64_t newest = 0;
  for (const MemberReport& member : status.members()) {
    enabled = enabled || member.makes_backups();
    newest = std::max(newest, member.last_backup());
  }
  return newest > 0 ? "verified, " + RelativeTime(std::min(newest, status.time()), status.time())
         : enabled  ? "no responding member knows of one"
                    : "no responding member has --backup-to";
}

std::string CertificateLine(const ClusterStatusResponse& status) {
  const MemberReport* first = nullptr;
  for (const MemberReport& member : status.members()) {
    if (member.certificate_expiry() > 0 &&
        (first == nullptr || member.certificate_expiry() < first->certificate_expiry())) {
      first = &member;
    }
  }
  if (first == nullptr) {
    return "none";
  }
  return fmt::format("the earliest, on {}, {} {}", first->name(),
                     first->certificate_expiry() > status.time() ? "expires" : "expired",
                     RelativeTime(first->certificate_expiry(), status.time()));
}

std::vector<std::string> MemberRow(const MemberReport& member) {
  const auto detail = [&member](std::string text) {
    return member.detailed() ? std::move(text) : "-";
  };
  const int64_t used = member.live_bytes() + member.history_bytes();
  return {
      member.name(),
      member.role(),
      member.version().empty() ? "-" : member.version(),
      detail(std::to_string(member.lag_entries())),
      detail(SizeText(member.live_bytes())),
      detail(SizeText(member.history_bytes())),
      detail(member.quota_bytes() > 0 ? fmt::format("{}% of {}", used * 100 / member.quota_bytes(),
                                                    SizeText(member.quota_bytes()))
                                      : "none"),
      member.problem().empty() ? "healthy"
                               : member.problem().substr(0, member.problem().find(':'))};
}

std::string StatusText(const Session& session, const ClusterStatusResponse& status) {
  TableRows members;
  std::string details;
  for (const MemberReport& member : status.members()) {
    members.push_back(MemberRow(member));
    if (!IsForeign(member) && member.problem().find(':') != std::string::npos) {
      details += fmt::format("\n{} {}\n", member.name(), member.problem());
    }
  }
  TableRows changes;
  for (const LeaderChange& change : status.leader_changes()) {
    const auto leader = std::ranges::find(status.members(), change.leader_id(), &MemberReport::id);
    if (std::ssize(changes) < kLeaderChangesShown) {
      changes.push_back(
          {RelativeTime(std::min(change.time(), status.time()), status.time()),
           std::to_string(change.term()),
           leader != status.members().end() ? leader->name() : HexId(change.leader_id()),
           change.reason()});
    }
  }
  const std::vector<std::string> alarms(status.alarms().begin(), status.alarms().end());
  SummaryLines summary{{"Cluster", HealthLine(status)},
                       {"Alarms", alarms.empty() ? "none" : Join(alarms, ", ")},
                       {"Last backup", BackupLine(status)},
                       {"Certificates", CertificateLine(status)}};
  for (const std::string& link : status.broken_links()) {
    summary.emplace_back("Broken link", link);
  }
  return RenderSummary(summary) + "\n" +
         RenderRows(session,
                    {"member", "role", "version", "lag", "live", "history", "quota", "state"},
                    members) +
         details +
         (changes.empty()
              ? ""
              : "\n" + RenderRows(session, {"elected", "term", "new leader", "reason"}, changes));
}

int PrintCanStop(const Session& session,
                 const ClusterStatusResponse& status,
                 const std::string& name) {
  const auto is_named = [&name](const MemberReport& member) {
    return member.name() == name || HexId(member.id()) == name;
  };
  if (std::ranges::count_if(status.members(), is_named) != 1) {
    return Fail(
        kExitBadArguments,
        fmt::format("no single member has the name or ID \"{}\"; see `mainstayctl member list`",
                    name));
  }
  const MemberReport& member = *std::ranges::find_if(status.members(), is_named);
  MS_RETURN_IF_FAILED(PrintAdminResponse(session, member, member.can_stop_reason() + "\n"));
  return member.can_stop() ? kExitOk : kExitError;
}

int RunClusterStatus(Invocation& in) {
  if (!in.args.empty()) {
    return Fail(kExitBadArguments,
                "status accepts no arguments; use --can-stop NAME to ask about one member");
  }
  ConnectedSession to;
  MS_RETURN_IF_FAILED(to.session.Open(in));
  MS_RETURN_IF_FAILED(FailIfSplit(CheckOneCluster(to.session)));
  MS_RETURN_IF_FAILED(to.session.Connect(to.client));
  const auto status = client::AdminClient(*to.client)
                          .Call<ClusterStatusResponse>(ClusterStatusRequest(), to.session.Timed());
  if (!status.ok()) {
    return FailAdminCall(status.status());
  }
  if (in.flags.Changed("can-stop")) {
    return PrintCanStop(to.session, *status, in.flags.String("can-stop"));
  }
  MS_RETURN_IF_FAILED(PrintAdminResponse(to.session, *status, StatusText(to.session, *status)));
  if (const auto foreign = std::ranges::find_if(status->members(), IsForeign);
      foreign != status->members().end()) {
    return FailIfSplit(FailedPrecondition(foreign->name() + " " + foreign->problem()));
  }
  return status->failure_tolerance() >= 0 ? kExitOk : kExitError;
}

}  // namespace

std::string HealthLine(const ClusterStatusResponse& status) {
  const int tolerance = status.failure_tolerance();
  return fmt::format("{} of {} voters healthy; {}", status.healthy_voters(), status.voters(),
                     tolerance < 0    ? "no quorum"
                     : tolerance == 0 ? "cannot survive another failure"
                                      : fmt::format("can survive {} more failure{}", tolerance,
                                                    tolerance == 1 ? "" : "s"));
}

Command ClusterStatusCommand() {
  return {.name = "status",
          .summary = "Shows the cluster's health, lag, space, failure tolerance and elections",
          .description =
              "Shows every member's role, version, lag and space, how many more failures the\n"
              "cluster can survive, the last backup, the certificates' expiry, and why the\n"
              "leader changed. One endpoint is enough, and no quorum is needed. The exit code is\n"
              "1 if the cluster has no quorum, or if members belong to different lineages.",
          .group = kInspectionGroup,
          .flags = {{"can-stop", 0, FlagType::kString, "",
                     "Exit with 0 only if the cluster keeps its quorum without this member"}},
          .run = RunClusterStatus};
}

}  // namespace mainstay::cli
