// Implements the cluster maintenance commands `endpoint`, `defrag`, `alarm`, `move-leader` and
// `downgrade`.
#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <chrono>
#include <map>
#include <ranges>
#include <thread>

#include "base/common/error_table.h"
#include "base/common/go_text.h"
#include "base/common/log.h"
#include "base/common/status.h"
#include "client/grpc_setup.h"
#include "cmd/ctl/cluster/member_argument.h"
#include "cmd/ctl/commands.h"
#include "cmd/ctl/health/endpoint_identity.h"
#include "cmd/session/session.h"

namespace mainstay::cmd {
namespace {

constexpr std::string_view kClusterGroup = "Cluster maintenance commands";
constexpr int kHashRoundsMax = 5;
constexpr std::chrono::milliseconds kHashRetryPause(100);

// An endpoint that a command addresses.
struct EndpointTarget {
  std::string endpoint;
  pb::Member advertiser{};  // With --cluster, the member that has this client URL.
  uint64_t responder = 0;   // The ID of the member that has responded, or 0.

  bool misdirected() const {
    return advertiser.id() != 0 && responder != 0 && responder != advertiser.id();
  }
};
using EndpointTargets = std::vector<EndpointTarget>;

// Returns an error text if another member has responded in place of the advertiser of `target`, and
// the advertiser was not reached at any other URL either. Otherwise returns an empty string.
std::string WrongResponder(const EndpointTargets& all, const EndpointTarget& target) {
  if (!target.misdirected() ||
      std::ranges::count(all, target.advertiser.id(), &EndpointTarget::responder) > 0) {
    return "";
  }
  return fmt::format("{} ({:x}) was not reached, because member {:x} responds at its client URL {}",
                     target.advertiser.name(), target.advertiser.id(), target.responder,
                     target.endpoint);
}

// Fails if the responses have not come from the intended members of one cluster.
int CheckResponders(const Session& session, const EndpointTargets& targets) {
  std::set<std::string> responsive;
  std::string errors;
  for (const EndpointTarget& target : targets) {
    if (target.responder != 0) {
      responsive.insert(target.endpoint);
    }
    if (const std::string wrong = WrongResponder(targets, target); !wrong.empty()) {
      errors += wrong + "; ";
    }
  }
  MS_RETURN_IF_FAILED(FailIfSplit(CheckOneCluster(session, responsive)));
  return errors.empty() ? kExitOk
                        : Fail(kExitError, errors +
                                               "give each member's own address in --endpoints, or "
                                               "use `mainstayctl status`");
}

// Sets `into` to the endpoints that the command addresses. With --cluster these are the client URLs
// of all members, and otherwise they are the --endpoints.
int TargetEndpoints(const Invocation& in, const Session& session, EndpointTargets& into) {
  if (!in.flags.Bool("cluster")) {
    for (const std::string& endpoint : session.endpoints()) {
      into.push_back({endpoint});
    }
    return kExitOk;
  }
  std::unique_ptr<client::Client> client;
  MS_RETURN_IF_FAILED(session.Connect(client));
  const auto members = client->MemberList(true, session.Timed());
  if (!members.ok()) {
    return Fail(kExitError,
                fmt::format("failed to fetch endpoints from etcd cluster member list: {}",
                            ErrorText(members.status())));
  }
  for (const pb::Member& member : members->members()) {
    for (const std::string& url : member.clienturls()) {
      into.push_back({url, member});
    }
  }
  return kExitOk;
}

std::string AlarmNote(const pb::AlarmResponse& alarms) {
  std::string note = "Active Alarm(s): ";
  for (const pb::AlarmMember& alarm : alarms.alarms()) {
    note += alarm.alarm() == pb::NOSPACE   ? "NOSPACE "
            : alarm.alarm() == pb::CORRUPT ? "CORRUPT "
                                           : "UNKNOWN ";
  }
  return note;
}

EndpointHealth CheckHealth(const Session& session, EndpointTarget& target) {
  const std::string& endpoint = target.endpoint;
  EndpointHealth health{.endpoint = endpoint, .healthy = false, .took = {}, .error = {}};
  client::Options options = session.options();
  options.endpoints = {endpoint};
  client::SetUpGrpcForProcess();
  auto client = client::Client::Create(options, session.dial_timeout());
  if (!client.ok()) {
    health.error = ErrorText(client.status());
    return health;
  }
  const auto start = std::chrono::steady_clock::now();
  pb::RangeRequest request;
  // The key need not exist. Any linearizable read proves that the member can reach a quorum.
  request.set_key("health");
  const auto read = (*client)->Range(request, session.Timed());
  health.took = GoDuration(std::chrono::steady_clock::now() - start);
  const bool denied = EtcdErrorOf(read.status()) == Error::kPermissionDenied;
  if (!read.ok() && !denied) {
    health.error = ErrorText(read.status());
    return health;
  }
  const auto alarms = (*client)->Alarm(pb::AlarmRequest(), session.Timed());
  target.responder = read.ok()     ? read->header().member_id()
                     : alarms.ok() ? alarms->header().member_id()
                                   : 0;
  if (!alarms.ok()) {
    health.error = "Unable to fetch the alarm list";
  } else if (alarms->alarms_size() > 0) {
    health.error = AlarmNote(*alarms);
  }
  health.healthy = health.error.empty();
  return health;
}

int RunHealth(Invocation& in) {
  Session session;
  EndpointTargets targets;
  MS_RETURN_IF_FAILED(session.Open(in));
  MS_RETURN_IF_FAILED(TargetEndpoints(in, session, targets));
  std::vector<EndpointHealth> all(targets.size());
  {
    std::vector<std::jthread> checks;
    for (size_t i = 0; i < targets.size(); ++i) {
      checks.emplace_back([&, i] { all[i] = CheckHealth(session, targets[i]); });
    }
  }
  bool unhealthy = false;
  for (size_t i = 0; i < targets.size(); ++i) {
    if (const std::string wrong = WrongResponder(targets, targets[i]); !wrong.empty()) {
      all[i].healthy = false;
      all[i].error = wrong;
    }
    unhealthy |= !all[i].error.empty();
  }
  MS_RETURN_IF_FAILED(Print(session.printer().Health(all)));
  MS_RETURN_IF_FAILED(CheckResponders(session, targets));
  return unhealthy ? Fail(kExitError, "unhealthy cluster") : kExitOk;
}

int RunEndpointStatus(Invocation& in) {
  Session session;
  std::vector<EndpointStatus> all;
  bool failed = false;
  EndpointTargets targets;
  MS_RETURN_IF_FAILED(session.Open(in));
  MS_RETURN_IF_FAILED(TargetEndpoints(in, session, targets));
  for (EndpointTarget& target : targets) {
    const std::string& endpoint = target.endpoint;
    std::unique_ptr<client::Client> client;
    MS_RETURN_IF_FAILED(session.Connect(endpoint, client));
    auto status = client->Status(session.Timed());
    if (!status.ok()) {
      failed = true;
      Err(fmt::format("Failed to get the status of endpoint {} ({})\n", endpoint,
                      ErrorText(status.status())));
      continue;
    }
    target.responder = status->header().member_id();
    all.push_back({endpoint, std::move(*status)});
  }
  MS_RETURN_IF_FAILED(Print(session.printer().Statuses(all)));
  MS_RETURN_IF_FAILED(CheckResponders(session, targets));
  return failed ? kExitError : kExitOk;
}

// The state of `endpoint hashkv` for one endpoint.
struct HashedMember {
  std::string endpoint;
  std::unique_ptr<client::Client> client{};
  absl::StatusOr<pb::HashKVResponse> hash{};
  int64_t revision = 0;  // The revision at which `hash` was computed.
};

// Runs `work` for all members in parallel and waits for it. Running in parallel makes it unlikely
// that a compaction happens between two members' hashes.
void ForEachInParallel(std::vector<HashedMember>& members,
                       const std::function<void(HashedMember&)>& work) {
  std::vector<std::jthread> threads;
  for (HashedMember& member : members) {
    threads.emplace_back([&work, &member] { work(member); });
  }
}

void HashAt(const Session& session, int64_t revision, HashedMember& member) {
  member.hash = member.client->HashKv(revision, session.Timed());
  // Prefer the response's hash_revision. etcd 3.5 does not set it, so fall back to the requested
  // revision, or to the header's revision if 0 was requested.
  member.revision =
      revision != 0 || !member.hash.ok() ? revision : member.hash->header().revision();
  if (member.hash.ok() && member.hash->hash_revision() != 0) {
    member.revision = member.hash->hash_revision();
  }
}

// Requests each member's hash at one common revision, so that the hashes can be compared. The
// common revision is the highest current revision of any member. A member that does not reach this
// revision within --command-timeout, or has already compacted it, is hashed at its own current
// revision instead.
void HashAtCommonRevision(const Session& session, std::vector<HashedMember>& members) {
  ForEachInParallel(members, [&](HashedMember& member) {
    const auto status = member.client->Status(session.Timed());
    member.hash =
        status.ok() ? absl::StatusOr<pb::HashKVResponse>(pb::HashKVResponse()) : status.status();
    member.revision = status.ok() ? status->header().revision() : 0;
  });
  const int64_t newest = std::ranges::max(members | std::views::transform(&HashedMember::revision));
  const auto end = std::chrono::steady_clock::now() + *session.Timed().timeout;
  ForEachInParallel(members, [&](HashedMember& member) {
    if (!member.hash.ok()) {
      return;
    }
    HashAt(session, newest, member);
    while (EtcdErrorOf(member.hash.status()) == Error::kFutureRev &&
           std::chrono::steady_clock::now() < end) {
      std::this_thread::sleep_for(kHashRetryPause);
      HashAt(session, newest, member);
    }
    if (absl::IsOutOfRange(member.hash.status())) {
      HashAt(session, 0, member);
    }
  });
}

// Compares the hashes of the members that responded. Returns DataLoss if the hashes differ, and
// Aborted if they cannot be compared because they cover different revisions.
Status CompareHashes(const std::vector<HashedMember>& members) {
  const HashedMember* first = nullptr;
  Status verdict;
  for (const HashedMember& member : members) {
    if (!member.hash.ok()) {
      continue;
    }
    first = first != nullptr ? first : &member;
    if (member.revision != first->revision ||
        member.hash->compact_revision() != first->hash->compact_revision()) {
      verdict.Update(absl::AbortedError(fmt::format(
          "the members were not compared: {} has hashed the revisions {} to {}, and {} has hashed "
          "{} to {}; try again, and look for a member that lags with `mainstayctl status`",
          first->endpoint, first->hash->compact_revision(), first->revision, member.endpoint,
          member.hash->compact_revision(), member.revision)));
    } else if (member.hash->hash() != first->hash->hash()) {
      return DataLoss(fmt::format(
          "{} and {} hold different data at revision {}; replace the member whose hash is in the "
          "minority",
          first->endpoint, member.endpoint, first->revision));
    }
  }
  return verdict;
}

int ReportComparison(const Session& session,
                     const EndpointTargets& targets,
                     const std::vector<HashedMember>& members) {
  const Status verdict = CompareHashes(members);
  const int compared = verdict.ok() ? kExitOk : Fail(kExitError, Message(verdict));
  MS_RETURN_IF_FAILED(CheckResponders(session, targets));
  MS_RETURN_IF_FAILED(compared);
  std::map<uint64_t, std::string> reached;
  for (const EndpointTarget& target : targets) {
    const auto [first, is_new] = reached.emplace(target.responder, target.endpoint);
    if (!is_new && target.advertiser.id() == 0) {
      return Fail(
          kExitError,
          fmt::format("{} and {} are the same member, {:x}; give each member once in --endpoints",
                      first->second, target.endpoint, target.responder));
    }
  }
  if (reached.size() < 2) {
    Err("There is only one member, so nothing was compared.\n");
    return kExitOk;
  }
  Err(fmt::format("All {} endpoints have the same hash at revision {}.\n", members.size(),
                  members[0].revision));
  return kExitOk;
}

int RunHashKv(Invocation& in) {
  Session session;
  EndpointTargets targets;
  MS_RETURN_IF_FAILED(session.Open(in));
  MS_RETURN_IF_FAILED(TargetEndpoints(in, session, targets));
  std::vector<HashedMember> members;
  for (const EndpointTarget& target : targets) {
    members.push_back({target.endpoint});
    MS_RETURN_IF_FAILED(session.Connect(target.endpoint, members.back().client));
  }
  const int64_t revision = in.flags.Int("rev");
  const bool compare = in.flags.Bool("compare");
  const bool one_cluster = members.size() > 1 && (compare || in.flags.Bool("cluster"));
  // If the members' hashes do not match, request them again a few times, because a mismatch can be
  // temporary. While a compaction is in progress, the members hash different revision ranges, and
  // etcd members can even report different hashes for the same range.
  for (int attempt = 1;; ++attempt) {
    if (one_cluster && revision == 0) {
      HashAtCommonRevision(session, members);
    } else {
      ForEachInParallel(members, [&](HashedMember& member) { HashAt(session, revision, member); });
    }
    if (!one_cluster || attempt == kHashRoundsMax || CompareHashes(members).ok()) {
      break;
    }
    std::this_thread::sleep_for(kHashRetryPause);
  }
  std::vector<EndpointHash> all;
  std::string error;
  for (size_t i = 0; i < members.size(); ++i) {
    if (const HashedMember& member = members[i]; member.hash.ok()) {
      targets[i].responder = member.hash->header().member_id();
      all.push_back({member.endpoint, *member.hash});
    } else {
      error = ErrorText(member.hash.status());
      Err(fmt::format("Failed to get the hash of endpoint {} ({})\n", member.endpoint, error));
    }
  }
  MS_RETURN_IF_FAILED(Print(session.printer().Hashes(all)));
  if (!error.empty()) {
    return Fail(kExitError, error);
  }
  return compare       ? ReportComparison(session, targets, members)
         : one_cluster ? CheckResponders(session, targets)
                       : kExitOk;
}

int RunDefrag(Invocation& in) {
  Session session;
  bool failed = false;
  EndpointTargets targets;
  MS_RETURN_IF_FAILED(session.Open(in));
  MS_RETURN_IF_FAILED(TargetEndpoints(in, session, targets));
  for (EndpointTarget& target : targets) {
    const std::string& endpoint = target.endpoint;
    std::unique_ptr<client::Client> client;
    MS_RETURN_IF_FAILED(session.Connect(endpoint, client));
    if (target.advertiser.id() != 0) {
      // The response of Defragment has no header. If this call fails, Defragment reports why.
      const auto status = client->Status(session.Timed());
      target.responder = status.ok() ? status->header().member_id() : 0;
    }
    if (target.misdirected()) {
      continue;
    }
    const auto start = std::chrono::steady_clock::now();
    const auto response = client->Defragment(session.Timed());
    const std::string took = GoDuration(std::chrono::steady_clock::now() - start);
    if (response.ok()) {
      Out(fmt::format("Finished defragmenting etcd member[{}]. took {}\n", endpoint, took));
      continue;
    }
    failed = true;
    Err(fmt::format("Failed to defragment etcd member[{}]. took {}. ({})\n", endpoint, took,
                    ErrorText(response.status())));
  }
  MS_RETURN_IF_FAILED(in.flags.Bool("cluster") ? CheckResponders(session, targets) : kExitOk);
  return failed ? kExitError : kExitOk;
}

int RunAlarm(Invocation& in, bool disarm) {
  if (!in.args.empty()) {
    return Fail(kExitBadArguments,
                fmt::format("alarm {} command accepts no arguments", disarm ? "disarm" : "list"));
  }
  ConnectedSession to;
  MS_RETURN_IF_FAILED(to.Open(in));
  pb::AlarmRequest request;
  request.set_action(pb::AlarmRequest::GET);
  request.set_alarm(pb::NONE);
  auto response = to.client->Alarm(request, to.session.Timed());
  MS_RETURN_IF_FAILED(ExitAfterCall(response.status()));
  if (!disarm) {
    return Print(to.session.printer().Alarm(*response));
  }
  pb::AlarmResponse cleared;
  for (const pb::AlarmMember& alarm : response->alarms()) {
    request.set_action(pb::AlarmRequest::DEACTIVATE);
    request.set_memberid(alarm.memberid());
    request.set_alarm(alarm.alarm());
    const auto one = to.client->Alarm(request, to.session.Timed());
    MS_RETURN_IF_FAILED(ExitAfterCall(one.status()));
    cleared.mutable_alarms()->MergeFrom(one->alarms());
  }
  return Print(to.session.printer().Alarm(cleared));
}

int RunMoveLeader(Invocation& in) {
  if (in.args.size() != 1) {
    return Fail(kExitBadArguments, "move-leader command needs 1 argument");
  }
  Session session;
  MS_RETURN_IF_FAILED(session.Open(in));
  MS_RETURN_IF_FAILED(FailIfSplit(CheckOneCluster(session)));
  for (const std::string& endpoint : session.endpoints()) {
    std::unique_ptr<client::Client> client;
    MS_RETURN_IF_FAILED(session.Connect(endpoint, client));
    const auto status = client->Status(session.Timed());
    MS_RETURN_IF_FAILED(ExitAfterCall(status.status()));
    if (status->header().member_id() != status->leader()) {
      continue;
    }
    uint64_t target = 0;
    MS_RETURN_IF_FAILED(
        ResolveMember(session, *client, in, GoParseUint(in.args[0], 16).error, target));
    const auto response = client->MoveLeader(target, session.Timed());
    MS_RETURN_IF_FAILED(ExitAfterCall(response.status()));
    return Print(session.printer().Plain(
        *response,
        fmt::format("Leadership transferred from {:x} to {:x}\n", status->leader(), target)));
  }
  return Fail(kExitBadArguments,
              fmt::format("no leader endpoint given at [{}]", fmt::join(session.endpoints(), " ")));
}

int RunDowngrade(Invocation& in,
                 pb::DowngradeRequest::DowngradeAction action,
                 std::string_view word) {
  pb::DowngradeRequest request;
  request.set_action(action);
  if (action != pb::DowngradeRequest::CANCEL) {
    if (in.args.size() != 1) {
      return Fail(kExitBadArguments,
                  in.args.empty() ? "TARGET_VERSION not provided" : "too many arguments");
    }
    if (in.args[0].empty()) {
      return Fail(kExitBadArguments, "target version not provided");
    }
    request.set_version(in.args[0]);
  }
  ConnectedSession to;
  MS_RETURN_IF_FAILED(to.Open(in));
  const auto response = to.client->Downgrade(request, to.session.Timed());
  MS_RETURN_IF_FAILED(ExitAfterCall(response.status()));
  return Print(to.session.printer().Plain(
      *response,
      fmt::format("Downgrade {} success, cluster version {}\n", word, response->version())));
}

}  // namespace

Command EndpointCommand() {
  Command health{
      .name = "health",
      .summary = "Checks that each endpoint can serve a linearizable read and has no alarms",
      .run = RunHealth};
  Command status{
      .name = "status",
      .summary = "Shows the status of each endpoint",
      .description =
          "Shows the status of each endpoint. The simple output format prints these\n"
          "comma-separated fields: endpoint, member ID, version, storage version, database\n"
          "size, size in use, percentage not in use, quota, is leader, is learner, Raft\n"
          "term, Raft index, Raft applied index, errors, downgrade target version, and\n"
          "downgrade enabled.",
      .run = RunEndpointStatus};
  Command hashkv{
      .name = "hashkv",
      .summary = "Prints the hash of each endpoint's key-value history",
      .description =
          "Prints the hash of each endpoint's key-value history. With --cluster or\n"
          "--compare, all members are hashed at the same revision, so that the hashes can\n"
          "be compared even while clients are writing.",
      .flags = {{"rev", 0, FlagType::kInt, "0",
                 "hash the history up to this revision (0 means the current revision)"},
                {"compare", 0, FlagType::kBool, "false",
                 "exit with code 1 unless all endpoints have the same hash at the same revision"}},
      .run = RunHashKv};
  return {.name = "endpoint",
          .summary = "Commands that report the health, status and hash of each endpoint",
          .group = std::string(kClusterGroup),
          .inherited_flags =
              {{"cluster", 0, FlagType::kBool, "false",
                "use the client URLs of all cluster members, instead of only --endpoints"}},
          .subcommands = {health, status, hashkv}};
}

Command DefragCommand() {
  return {.name = "defrag",
          .summary = "Defragments the storage of each endpoint to free disk space",
          .group = std::string(kClusterGroup),
          .flags = {{"cluster", 0, FlagType::kBool, "false",
                     "use the client URLs of all cluster members, instead of only --endpoints"}},
          .run = RunDefrag};
}

Command AlarmCommand() {
  Command disarm{.name = "disarm",
                 .summary = "Clears all active alarms",
                 .run = [](Invocation& in) { return RunAlarm(in, true); }};
  Command list{.name = "list", .summary = "Lists all active alarms", .run = [](Invocation& in) {
                 return RunAlarm(in, false);
               }};
  return {.name = "alarm",
          .summary = "Commands that list and clear alarms",
          .group = std::string(kClusterGroup),
          .subcommands = {disarm, list}};
}

Command MoveLeaderCommand() {
  return {.name = "move-leader",
          .arguments = "<name or ID>",
          .summary = "Transfers leadership to another member",
          .description =
              "Transfers leadership to the member with the given name or hexadecimal ID.\n"
              "--endpoints must include the current leader.",
          .group = std::string(kClusterGroup),
          .run = RunMoveLeader};
}

Command DowngradeCommand() {
  using Request = pb::DowngradeRequest;
  Command validate{
      .name = "validate",
      .arguments = "<TARGET_VERSION>",
      .summary = "Checks whether the cluster can be downgraded to a version",
      .run = [](Invocation& in) { return RunDowngrade(in, Request::VALIDATE, "validate"); }};
  Command enable{.name = "enable",
                 .arguments = "<TARGET_VERSION>",
                 .summary = "Starts downgrading the cluster to a version",
                 .run = [](Invocation& in) { return RunDowngrade(in, Request::ENABLE, "enable"); }};
  Command cancel{.name = "cancel",
                 .summary = "Cancels the downgrade that is in progress",
                 .run = [](Invocation& in) { return RunDowngrade(in, Request::CANCEL, "cancel"); }};
  return {.name = "downgrade",
          .summary = "Commands that downgrade the cluster version",
          .group = std::string(kClusterGroup),
          .subcommands = {validate, enable, cancel}};
}

}  // namespace mainstay::cmd
