#include "api/admin/cluster_status.h"

#include <algorithm>
#include <atomic>
#include <map>
#include <memory>
#include <set>
#include <utility>

#include "fmt/format.h"

#include "api/admin/status_source.h"
#include "base/common/coding.h"
#include "base/common/json.h"
#include "base/common/semver.h"
#include "base/common/text.h"
#include "base/wire/parse.h"
#include "member/context/context.h"
#include "member/context/peer_routes.h"
#include "member/repair/lineage_claim.h"
#include "member/request/alarms.h"
#include "member/space/prefix_usage.h"
#include "proto/mainstay/status.pb.h"
#include "raft/places.h"

namespace mainstay::api::admin {
namespace {

constexpr std::chrono::milliseconds kReportTimeout{800};
constexpr char kNotInSync[] = "is not in sync with a leader";
constexpr size_t kStatusRequestsMax = 1024;
// A member that is further behind would delay commits noticeably if the quorum came to depend on it.
constexpr uint64_t kHealthyLagEntriesMax = 10'000;

// The other members' responses to the four queries of a round, each sorted by member ID. An etcd
// member has no report.
struct StatusRound {
  member::MemberResponses reports, versions, probes, claims;
  std::atomic<int> outstanding = 4;
};

int64_t UnixSeconds(WallTime time) {
  return std::chrono::duration_cast<std::chrono::seconds>(time).count();
}

std::string ProblemOf(const member::HealthInfo& health) {
  if (health.snapshot_lacks_space) {
    return "has no disk space for the snapshot that it needs: free some space, enlarge the disk, "
           "or replace the member";
  }
  return health.stopping         ? "is stopping"
         : health.fatal          ? "is stopping after a fatal error"
         : health.store_faulty   ? "has a faulty store"
         : health.log_incomplete ? "is recovering its WAL"
         : health.disk_full      ? "has a full disk"
         : !health.stall.empty() && (health.ready || health.disk_stalled) ? health.stall
         : !health.has_leader                                             ? "has no leader"
         : !health.ready                                                  ? "is starting"
                                                                          : "";
}

// Returns the report for a member that has sent none.
MemberReport Absent(MemberReport::Presence presence, const std::string& problem) {
  MemberReport report;
  report.set_presence(presence);
  report.set_problem(problem);
  return report;
}

// Returns a report that says why the `i`th other member has sent none.
MemberReport WhyNoReport(const StatusRound& round, size_t i, uint64_t own_lineage) {
  // A member serves its claim to every lineage, but only within its cluster ID.
  const StatusOr<transport::CallResponse>& claimed = round.claims[i].result;
  if (claimed.ok() && claimed->status == kHttpPreconditionFailed) {
    return Absent(MemberReport::OTHER_CLUSTER, "belongs to another cluster");
  }
  const std::optional<member::LineageClaim> claim =
      round.claims[i].ok() ? member::DecodeClaim(claimed->body) : std::nullopt;
  if (claim && claim->lineage.id != 0 && own_lineage != 0 && claim->lineage.id != own_lineage) {
    return Absent(MemberReport::OTHER_LINEAGE,
                  fmt::format("belongs to another lineage: {:016x} instead of {:016x}",
                              claim->lineage.id, own_lineage));
  }
  const StatusOr<transport::CallResponse>& report = round.reports[i].result;
  const bool refused = report.ok() ? report->status == kHttpPreconditionFailed
                                   : CauseOf(report.status()) == Cause::kOtherLineage;
  return claimed.ok() && refused ? Absent(MemberReport::OTHER_LINEAGE, "belongs to another lineage")
                                 : Absent(MemberReport::SILENT, "does not respond");
}

// Returns the report of the `i`th other member.
MemberReport ReportOf(const StatusRound& round, size_t i, uint64_t own_lineage) {
  MemberReport report;
  const StatusOr<transport::CallResponse>& response = round.reports[i].result;
  if (round.reports[i].support() == member::Support::kNo && round.versions[i].ok()) {
    const std::optional<Version> version =
        ParseServerVersion(Json(round.versions[i].result->body)["etcdserver"].String());
    report.set_version(version ? "etcd " + version->Short() : "unknown");
  } else if (!round.reports[i].ok() || !wire::Parse(response->body, &report)) {
    report = WhyNoReport(round, i, own_lineage);
  } else if (report.id() != round.reports[i].member.value()) {
    report = Absent(MemberReport::OTHER_MEMBER, "has another member's peer URL");
  }
  if (!report.version().empty()) {
    report.set_presence(MemberReport::RESPONDS);
  }
  // A member that is cut off from the leader notices it only after an election timeout. The probe is a
  // linearizable read, which fails at once.
  if (report.problem().empty() && !round.probes[i].ok()) {
    report.set_problem(kNotInSync);
  }
  report.set_id(round.reports[i].member.value());
  return report;
}

// Fills in each member's name, role and lag, and the problems that only a comparison reveals.
void CompareMembers(const membership::View& cluster, ClusterStatusResponse& status) {
  uint64_t term = 0, leader = 0, committed = 0;
  for (const MemberReport& report : status.members()) {
    committed = std::max(committed, report.commit_index());
    if (report.leader_id() != 0 && report.term() >= term) {
      term = report.term();
      leader = report.leader_id();
    }
  }
  for (MemberReport& report : *status.mutable_members()) {
    const membership::Member& member = *cluster.Find(MemberId(report.id()));
    report.set_name(DisplayName(cluster, member.id));
    report.set_role(member.is_learner          ? "learner"
                    : report.version().empty() ? "voter"
                    : report.id() == leader    ? "leader"
                                               : "follower");
    report.set_lag_entries(
        report.detailed() ? committed - std::min(committed, report.applied_index()) : 0);
    if (report.presence() == MemberReport::SILENT && !member.IsStarted()) {
      report.set_problem("has never started");
    } else if (report.problem().empty() && report.detailed() && report.term() != term) {
      report.set_problem("follows an old leader");
    } else if ((report.problem().empty() || report.problem() == kNotInSync) &&
               report.lag_entries() > kHealthyLagEntriesMax) {
      report.set_problem("is catching up");
    }
  }
  std::ranges::sort(*status.mutable_members(), {},
                    [](const MemberReport& report) { return report.name(); });
}

// Gives a problem to each voter whose vote another voter would not count. Such a voter can look
// healthy. Suppose that the etcd member A leads, and that B has a new directory ID. A counts B, and
// records no places. But once A has failed, B and C elect nobody.
void JudgePlaces(const membership::View& cluster, ClusterStatusResponse& status) {
  raft::PlaceStates voters;
  for (MemberReport& report : *status.mutable_members()) {
    if (cluster.IsVoter(MemberId(report.id()))) {
      voters[MemberId(report.id())] =
          raft::PlaceStateFromJson(report.places()).value_or(raft::PlaceState());
    }
    report.clear_places();
  }
  for (MemberReport& report : *status.mutable_members()) {
    const MemberId id(report.id());
    const MemberId disputer = raft::FindDisputer(voters, id);
    if (disputer == raft::kNoMember) {
      continue;
    }
    const bool knows_of_loss = voters.at(id).directory.standing == raft::Standing::kRecovering;
    if (knows_of_loss && !report.problem().empty()) {
      continue;  // Its own words are more precise.
    }
    report.set_displaced(true);
    report.set_problem(fmt::format(
        "does not count toward a quorum: {} has recorded another data directory for it{}",
        DisplayName(cluster, disputer),
        report.problem().empty() ? "" : ". It also " + report.problem()));
  }
}

void JudgeQuorum(ClusterStatusResponse& status) {
  std::vector<std::string> problems;
  for (const MemberReport& report : status.members()) {
    if (report.role() != "learner") {
      status.set_voters(status.voters() + 1);
      if (!report.problem().empty()) {
        problems.push_back(report.name() + " " + report.problem());
      }
    }
  }
  const int quorum = membership::QuorumOf(status.voters());
  status.set_healthy_voters(status.voters() - static_cast<int>(problems.size()));
  status.set_failure_tolerance(status.healthy_voters() - quorum);
  for (MemberReport& report : *status.mutable_members()) {
    const bool learner = report.role() == "learner";
    const int rest = status.healthy_voters() - (report.problem().empty() ? 1 : 0);
    report.set_can_stop(learner || rest >= quorum);
    report.set_can_stop_reason(
        learner ? fmt::format("{} can stop, because a learner does not vote.", report.name())
                : fmt::format("{} {} stop. Without it, {} of {} voters would be healthy, and a "
                              "quorum needs {}.{}",
                              report.name(), report.can_stop() ? "can" : "cannot", rest,
                              status.voters(), quorum,
                              report.can_stop() || problems.empty()
                                  ? ""
                                  : "\nProblems: " + Join(problems, ", ") + "."));
  }
}

using MemberPairs = std::set<std::pair<uint64_t, uint64_t>>;

// Returns true if a healthy voter would still reach a quorum, directly or through one relay, without the
// member `stopped`. `cut` has the pairs without a direct link, with the lower ID first.
bool StaysConnected(const ClusterStatusResponse& status, const MemberPairs& cut, uint64_t stopped) {
  std::vector<uint64_t> voters;
  for (const MemberReport& report : status.members()) {
    if (report.id() != stopped && report.problem().empty() && report.role() != "learner") {
      voters.push_back(report.id());
    }
  }
  const auto linked = [&cut](uint64_t a, uint64_t b) { return !cut.contains(std::minmax(a, b)); };
  // Only a member that relays now is known to be able to. An etcd member is not.
  std::set<uint64_t> relays;
  for (const MemberReport& report : status.members()) {
    for (const Detour& detour : report.detours()) {
      if (detour.relay_id() != 0 && detour.relay_id() != stopped) {
        relays.insert(detour.relay_id());
      }
    }
  }
  return std::ranges::any_of(voters, [&](uint64_t leader) {
    const auto reached = [&](uint64_t voter) {
      return linked(leader, voter) || std::ranges::any_of(relays, [&](uint64_t relay) {
               return linked(leader, relay) && linked(relay, voter);
             });
    };
    return std::ranges::count_if(voters, reached) >= membership::QuorumOf(status.voters());
  });
}

// Lists the broken links, and forbids stopping a member without which they would split the quorum.
void JudgeLinks(const membership::View& cluster, ClusterStatusResponse& status) {
  MemberPairs cut;
  for (const MemberReport& report : status.members()) {
    for (const Detour& detour : report.detours()) {
      const std::string peer = DisplayName(cluster, MemberId(detour.peer_id()));
      if (detour.relay_id() == 0) {
        status.add_broken_links(fmt::format("{} cannot connect to {}", peer, report.name()));
      } else if (cut.insert(std::minmax({report.id(), detour.peer_id()})).second) {
        status.add_broken_links(fmt::format("{} reaches {} only through {}", report.name(), peer,
                                            DisplayName(cluster, MemberId(detour.relay_id()))));
      }
    }
  }
  for (MemberReport& report : *status.mutable_members()) {
    if (!cut.empty() && report.can_stop() && !StaysConnected(status, cut, report.id())) {
      report.set_can_stop(false);
      report.set_can_stop_reason(fmt::format(
          "{} cannot stop. Without it, no quorum of the voters could reach each other.\nProblems: "
          "{}.",
          report.name(), Join({status.broken_links().begin(), status.broken_links().end()}, ", ")));
      status.set_failure_tolerance(std::min(status.failure_tolerance(), 0));
    }
  }
}

// The quorum was computed from this member's list of voters, which may be outdated. No member may stop if
// another member has a different list.
void RequireSameVoters(const membership::View& cluster, ClusterStatusResponse& status) {
  const auto differs = [voters = cluster.Voters()](const MemberReport& report) {
    return report.detailed() &&
           !std::ranges::equal(report.voter_ids(), voters, {}, {}, &MemberId::value);
  };
  if (std::ranges::any_of(status.members(), differs)) {
    for (MemberReport& report : *status.mutable_members()) {
      report.set_can_stop(false);
      report.set_can_stop_reason(
          report.name() +
          " cannot stop, because not all members have applied a membership change yet.");
    }
  }
}

void MergeLeaderChanges(ClusterStatusResponse& status) {
  std::map<uint64_t, LeaderChange, std::greater<>> by_term;
  for (MemberReport& report : *status.mutable_members()) {
    for (const LeaderChange& seen : report.leader_changes()) {
      LeaderChange& merged = by_term.try_emplace(seen.term(), seen).first->second;
      // A member that was cut off learned of the leader late, so the earliest time is the best.
      const int64_t time = std::min(merged.time(), seen.time());
      if (seen.certainty() > merged.certainty()) {
        merged = seen;
      }
      merged.set_time(time);
    }
    report.clear_leader_changes();
  }
  for (const auto& [term, change] : by_term) {
    if (std::cmp_less(status.leader_changes_size(), member::LeaderLog::kChangesMax)) {
      *status.add_leader_changes() = change;
    }
  }
}

}  // namespace

std::string DisplayName(const membership::View& cluster, MemberId id) {
  const membership::Member* const member = cluster.Find(id);
  return member != nullptr && member->IsStarted() ? member::PrintablePrefix(member->name)
                                                  : HexId(id.value());
}

StatusCollector::StatusCollector(member::Server& server, const StatusSource* source)
    : server_(server), c_(server.context()), source_(source) {
  server.peer_routes().Add(
      kReportRoute, member::PeerRoutes::Needs::kNothing, [this](member::PeerCall call) {
        call.respond({kHttpOk, transport::kProtobufBody, OwnReport().SerializeAsString()});
      });
}

MemberReport StatusCollector::OwnReport() const {
  MemberReport report;
  report.set_id(c_.self.value());
  report.set_presence(MemberReport::RESPONDS);
  report.set_detailed(true);
  report.set_version("Mainstay " + server_.options().release_version);
  const member::HealthInfo health = server_.GetHealth();
  report.set_problem(ProblemOf(health));
  report.set_faulty(!health.stopping && (health.store_faulty || health.log_incomplete ||
                                         (health.ready && !health.serving)));
  const std::shared_ptr<const membership::View> cluster = server_.Members();
  for (const MemberId id : cluster->Voters()) {
    report.add_voter_ids(id.value());
  }
  for (const MemberId id : cluster->Others(c_.self)) {
    if (const transport::PathStatus path = c_.peers.PathTo(id); path.bypassed) {
      Detour& detour = *report.add_detours();
      detour.set_peer_id(id.value());
      detour.set_relay_id(path.via.value());
    }
  }
  report.set_split(c_.shared.split.Get());
  report.set_misdirected(c_.shared.misdirected.Get());
  report.set_places(raft::PlaceStateToJson(c_.shared.places.Get()));
  report.set_term(c_.shared.leadership.term().value());
  report.set_leader_id(c_.shared.leadership.leader().value());
  report.set_commit_index(c_.shared.commit_index.load());
  report.set_applied_index(c_.shared.applied_index.load());
  const mvcc::Usage usage = server_.View().UsageOfPrefix("");
  report.set_live_bytes(usage.live_bytes);
  report.set_history_bytes(usage.history_bytes);
  report.set_quota_bytes(server_.options().quota_bytes());
  report.set_full(server_.space().fill().full());
  if (const member::Upstream* const upstream = server_.upstream()) {
    *report.mutable_shadow() = upstream->verdict();
  }
  if (source_ != nullptr) {
    source_->FillReport(report);
  }
  const member::MemberActivity activity = server_.GetActivity();
  for (const member::LeaderLog::Change& seen : activity.leader_changes) {
    LeaderChange& change = *report.add_leader_changes();
    change.set_time(UnixSeconds(seen.time));
    change.set_term(seen.term.value());
    change.set_leader_id(seen.leader.value());
    change.set_reason(std::string(Describe(seen.cause)));
    change.set_certainty(static_cast<int>(seen.cause));
  }
  return report;
}

void StatusCollector::Collect(std::shared_ptr<ClusterStatusResponse> status,
                              member::Responder responder) {
  bool starts = false;
  {
    MutexLock lock(mu_);
    if (waiting_.size() < kStatusRequestsMax) {
      waiting_.push_back({std::move(status), std::exchange(responder, {})});
      starts = !std::exchange(running_, true);
    }
  }
  responder.Send(Error::kTooManyRequests);  // This does nothing if the request is waiting.
  if (starts) {
    RunRounds();
  }
}

member::Sequence StatusCollector::RunRounds() {
  member::Step step;
  while (true) {
    std::vector<Request> served;
    {
      MutexLock lock(mu_);
      served.swap(waiting_);
      running_ = !served.empty();
    }
    if (served.empty()) {
      co_return;
    }
    ClusterStatusResponse status;
    const bool accepting = c_.shared.accepting.load();
    if (accepting) {
      const MonoTime began = c_.clock.Now();
      StartRound(step, &status);
      co_await step;
      // A slow probe may have succeeded on a detour that the reports did not list yet.
      if (const auto took = c_.clock.Now() - began;
          took > c_.options.heartbeat && took < kReportTimeout) {
        status.Clear();
        StartRound(step, &status);
        co_await step;
      }
    }
    for (Request& request : served) {
      *request.status = status;
      request.responder.Send(accepting ? Error::kOk : Error::kStopped);
    }
  }
}

void StatusCollector::StartRound(member::Step& step, ClusterStatusResponse* status) {
  const std::shared_ptr<const membership::View> cluster = server_.Members();
  const std::vector<MemberId> others = cluster->Others(c_.self);
  const auto round = std::make_shared<StatusRound>();
  // Take this member's own report now, so that it is as old as the others and shows no false lag.
  const auto finish = [this, &step, status, cluster, round, own = OwnReport()] {
    status->set_time(UnixSeconds(c_.clock.WallNow()));
    if (cluster->Find(c_.self) != nullptr) {
      *status->add_members() = own;
    }
    for (size_t i = 0; i < round->reports.size(); ++i) {
      *status->add_members() = ReportOf(*round, i, server_.lineage().id);
    }
    CompareMembers(*cluster, *status);
    JudgePlaces(*cluster, *status);
    JudgeQuorum(*status);
    JudgeLinks(*cluster, *status);
    RequireSameVoters(*cluster, *status);
    MergeLeaderChanges(*status);
    std::vector<member::AlarmMember> alarms = server_.GetHealth().alarms;
    for (const MemberReport& member : status->members()) {
      const member::AlarmMember full{MemberId(member.id()), member::AlarmType::kNoSpace};
      if (member.full() && std::ranges::count(alarms, full) == 0) {
        alarms.push_back(full);
      }
    }
    for (const member::AlarmMember& alarm : alarms) {
      status->add_alarms(member::AlarmName(alarm.type) + " on " +
                         DisplayName(*cluster, alarm.member));
      status->add_alarm_kinds(
          alarm.type == member::AlarmType::kNoSpace   ? ClusterStatusResponse::NOSPACE
          : alarm.type == member::AlarmType::kCorrupt ? ClusterStatusResponse::CORRUPT
                                                      : ClusterStatusResponse::OTHER_ALARM);
    }
    step.Complete({});
  };
  if (others.empty()) {
    return finish();
  }
  for (const auto& [path, into] :
       {std::pair<const char*, member::MemberResponses*>{kReportRoute.path, &round->reports},
        {transport::kVersionRoute.path, &round->versions},
        {transport::kLineageRoute.path, &round->claims},
        {transport::kDowngradeEnabledRoute.path, &round->probes}}) {
    member::FanOut(c_.peers, others, {"GET", path}, kReportTimeout,
                   [round, finish, responses = into](member::MemberResponses received) {
                     *responses = std::move(received);
                     if (--round->outstanding == 0) {
                       finish();
                     }
                   });
  }
}

}  // namespace mainstay::api::admin
