#include "cmd/ctl/recovery/survivors.h"

#include <fmt/format.h>

#include <algorithm>
#include <tuple>

#include "base/common/coding.h"
#include "base/common/text.h"

namespace mainstay::cmd {
namespace {

// Reads the metrics that member::PlacePublisher writes.
raft::PlaceState PlacesOn(const MetricsPage& page) {
  const auto id_in = [](const std::string& hex) {
    return ToInteger<uint64_t>(hex, 16).value_or(0);
  };
  raft::PlaceState state;
  state.config_index = Index(page.Value("mainstay_raft_configuration_index").value_or(0));
  for (MetricsPage::Labels& own : page.Series("mainstay_directory_info")) {
    state.directory.id = id_in(own["directory_id"]);
    if (own["standing"] == "placed") {
      state.directory.standing = raft::Standing::kPlaced;
      state.directory.as_of = state.config_index;
    } else if (own["standing"] == "recovering") {
      state.directory.standing = raft::Standing::kRecovering;
    }
  }
  for (MetricsPage::Labels& place : page.Series("mainstay_place_info")) {
    state.places.members[MemberId(id_in(place["member_id"]))] = {id_in(place["directory_id"]),
                                                                 place["reserved"] == "true"};
  }
  return state;
}

// Returns whether the page is etcd's or Mainstay's. Returns nullopt unless it shows that, and has every
// metric that the comparison needs. A missing metric must not read as a sound store without backups.
std::optional<bool> IsPageOfEtcd(const MetricsPage& page) {
  for (MetricsPage::Labels& labels : page.Series("etcd_server_go_version")) {
    if (labels["server_go_version"] != "none") {
      return true;
    }
  }
  for (const char* name : {"mainstay_backup_interval_seconds", "mainstay_log_incomplete",
                           "mainstay_raft_last_entry_index", "mainstay_store_faulty"}) {
    if (!page.Value(name)) {
      return std::nullopt;
    }
  }
  return false;
}

Survivor RunningSurvivor(const EndpointFacts& facts, bool runs_etcd) {
  const MetricsPage& page = facts.metrics;
  const auto value = [&page](std::string_view name) { return page.Value(name).value_or(0); };
  const pb::StatusResponse status = facts.status.value_or(pb::StatusResponse());
  Survivor out{
      .identity = facts.identity,
      .running = true,
      .runs_etcd = runs_etcd,
      .may_make_backups = value("mainstay_backup_interval_seconds") > 0,
      .store_faulty = value("mainstay_store_faulty") > 0,
      .is_learner = status.islearner() || value("etcd_server_is_learner") > 0,
      .log_incomplete = value("mainstay_log_incomplete") > 0,
      .places = PlacesOn(page),
      .commit_index = std::max({status.raftindex(), value("etcd_server_proposals_committed_total"),
                                value("etcd_server_proposals_applied_total")}),
      .revision = std::max(status.header().revision(),
                           static_cast<int64_t>(value("etcd_debugging_mvcc_current_revision"))),
      .connected = page.Ids("etcd_network_active_peers", "Remote")};
  if (const std::optional<uint64_t> last = page.Value("mainstay_raft_last_entry_index")) {
    out.last_entry.emplace(value("mainstay_raft_last_entry_term"), *last);
  }
  if (const uint64_t index = value("mainstay_last_request_index"); index != 0) {
    out.last_requests.push_back({{Index(index), value("mainstay_last_request_tag")}});
  }
  for (const pb::Member& member : facts.members.members()) {
    out.members[MemberId(member.id())] = {MemberId(member.id()),
                                          {member.peerurls().begin(), member.peerurls().end()},
                                          member.islearner(),
                                          member.name(),
                                          {member.clienturls().begin(), member.clienturls().end()}};
  }
  if (out.members.empty()) {
    for (const uint64_t id : page.Ids("etcd_network_known_peers", "Remote")) {
      out.members[MemberId(id)].id = MemberId(id);
    }
  }
  return out;
}

// Returns an error if a member that remembers a leader has a quorum, or cannot be examined.
Status CheckLeaderIsGone(const Session& session, const EndpointFacts& facts) {
  const std::string& endpoint = facts.identity.place;
  if (ProvesQuorum(session, endpoint)) {
    return FailedPrecondition(
        fmt::format("the cluster has a quorum, because {} serves linearizable reads. To replace a "
                    "dead member, see docs/members.md",
                    endpoint));
  }
  if (facts.identity.member == 0) {
    return FailedPrecondition(
        fmt::format("{} may have a quorum, but cannot be examined ({}). Add --user, or stop it and "
                    "give its data directory",
                    endpoint, Message(facts.status.status())));
  }
  return absl::OkStatus();
}

// Returns true if `one` is a voter of the cluster that `newest` describes.
bool IsVoterOf(const Survivor& newest, const Survivor& one) {
  const auto entry = newest.members.find(MemberId(one.identity.member));
  if (entry == newest.members.end() || entry->second.is_learner || one.is_learner) {
    return false;
  }
  // A member that has served knows the lineage, unless it has been emptied or restored since.
  const bool has_served = !entry->second.client_urls.empty();
  const bool lacks_lineage =
      !one.runs_etcd && one.identity.lineage == 0 && newest.identity.lineage != 0;
  return !(has_served && lacks_lineage);
}

bool Disputes(const Survivor& judge, const Survivor& judged) {
  return judge.places.Disputes(MemberId(judged.identity.member), judged.places.directory);
}

}  // namespace

Status Survivors::AddDirectory(const std::string& data_dir,
                               const std::string& wal_dir,
                               const std::string& work_dir) {
  const std::optional<MemberDirectory> directory = FindMemberDirectory(data_dir);
  if (!directory) {
    return NotFound("it is not a data directory, or you may not read it");
  }
  if (IsRunning(*directory)) {
    return Unavailable("its member is running; stop it, or give its URL in --endpoints instead");
  }
  MS_ASSIGN_OR_RETURN(const StoppedMemberState state,
                      InspectStoppedMember(*directory, wal_dir, work_dir));
  found.push_back({.identity = {data_dir, state.member, state.cluster, state.lineage},
                   .runs_etcd = directory->of_etcd,
                   .may_make_backups = !directory->of_etcd,
                   .log_incomplete = state.log_incomplete,
                   .places = state.places,
                   .commit_index = state.commit_index,
                   .last_entry = std::pair(state.last_term, state.last_index),
                   .last_requests = state.last_requests,
                   .revision = state.revision,
                   .members = state.members.members});
  return absl::OkStatus();
}

void Survivors::AddRunning(const Session& session, const std::vector<std::string>& endpoints) {
  // The second round asks the members that the first has revealed, and the third those that joined
  // later.
  constexpr int kRounds = 3;
  std::set<std::string> next(endpoints.begin(), endpoints.end());
  std::set<std::string> asked;
  for (int round = 0; round < kRounds; ++round) {
    for (const EndpointFacts& facts : AskEndpoints(session, next)) {
      const MemberIdentity& who = facts.identity;
      const auto is_same = [&who](const Survivor& known) {
        return known.running && known.identity.member == who.member &&
               known.identity.lineage == who.lineage;
      };
      if (facts.has_leader && objection.ok()) {
        objection = CheckLeaderIsGone(session, facts);
      }
      if (who.member == 0) {
        const std::string_view reason = Message(facts.status.status());
        silent.push_back(
            fmt::format("{} ({})", who.place,
                        reason.ends_with("Connection refused") ? "nothing listens there" : reason));
      } else if (const std::optional<bool> runs_etcd = IsPageOfEtcd(facts.metrics); !runs_etcd) {
        unexamined[who.member] = who.place;
      } else if (std::ranges::none_of(found, is_same)) {
        found.push_back(RunningSurvivor(facts, *runs_etcd));
        if (found.back().is_learner) {
          names_from_learners.merge(AskMemberNames(session, who.place));
        }
      }
    }
    asked.merge(next);
    for (const Survivor& survivor : found) {
      for (const auto& [id, member] : survivor.members) {
        next.insert(member.client_urls.begin(), member.client_urls.end());
      }
    }
    std::erase_if(next, [&asked](const std::string& url) { return asked.contains(url); });
  }
}

Status Survivors::CheckQuorumIsLost() const {
  std::vector<MemberIdentity> identities;
  for (const Survivor& survivor : found) {
    identities.push_back(survivor.identity);
  }
  if (const Status split = CheckSameLineage(identities); !split.ok()) {
    return Annotate(absl::StatusCode::kFailedPrecondition, split, "",
                    fmt::format(". {}", kSplitAdvice));
  }
  MS_RETURN_IF_ERROR(objection);
  for (const auto& [id, endpoint] : unexamined) {
    if (std::ranges::none_of(found, [wanted = id](const Survivor& one) {
          return one.running && one.identity.member == wanted;
        })) {
      return FailedPrecondition(fmt::format(
          "{} responds, but its /metrics cannot be read, so its state is unknown. Add a "
          "URL at which it serves them, or stop it and give its data directory",
          endpoint));
    }
  }
  if (found.empty()) {
    return FailedPrecondition(fmt::format(
        "no survivor was found at {}. Give the running members in --endpoints, and the data "
        "directories of stopped members as arguments. If none is left, see docs/restore.md",
        Join(silent, ", ")));
  }
  for (const Survivor& survivor : found) {
    for (const uint64_t id : survivor.connected) {
      if (!Has(id)) {
        return FailedPrecondition(
            fmt::format("{} is connected to member {}, which could not be compared. Add that "
                        "member's client URL, or stop it and give its data directory",
                        survivor.identity.place, Name(id)));
      }
    }
  }
  const Survivor& newest = Newest();
  const auto voters = std::ranges::count_if(
      newest.members, [](const auto& entry) { return !entry.second.is_learner; });
  const int surviving = CountVotes();
  // Only the newest survivor can win an election, and it needs a store for that.
  if (surviving >= membership::QuorumOf(voters) && !newest.store_faulty) {
    return FailedPrecondition(
        fmt::format("{} of {} voters have survived, which is a quorum. Start them and let them "
                    "reach each other, and no write is lost",
                    surviving, voters));
  }
  return absl::OkStatus();
}

const Survivor& Survivors::Newest() const {
  // By Raft's election rule, this log has every committed entry of the logs whose end is known. A
  // longer log with a lower term ends in entries that a later leader has replaced.
  const Survivor* newest = &*std::ranges::max_element(found, {}, [](const Survivor& one) {
    return std::tuple(one.last_entry, !one.store_faulty, one.commit_index);
  });
  const Survivor& most_committed = *std::ranges::max_element(found, {}, [](const Survivor& one) {
    return std::pair(one.commit_index, one.last_entry.has_value());
  });
  return most_committed.last_entry ? *newest : most_committed;
}

int Survivors::CountVotes() const {
  const Survivor& newest = Newest();
  const auto can_vote = [&newest](const Survivor& one) {
    return IsVoterOf(newest, one) && !Disputes(one, one);
  };
  size_t most = 0;
  for (const Survivor& candidate : found) {
    // A set, because two directories of one member have only one vote.
    std::set<uint64_t> votes;
    for (const Survivor& voter : found) {
      const bool count_each_other = !Disputes(candidate, voter) && !Disputes(voter, candidate);
      if (can_vote(candidate) && can_vote(voter) && count_each_other) {
        votes.insert(voter.identity.member);
      }
    }
    most = std::max(most, votes.size());
  }
  return static_cast<int>(most);
}

const Survivor* Survivors::FindDisputer(const Survivor& survivor) const {
  const auto disputer = std::ranges::find_if(found, [&](const Survivor& other) {
    return &other != &survivor && IsVoterOf(Newest(), other) && Disputes(other, survivor);
  });
  return disputer != found.end() ? &*disputer : nullptr;
}

uint64_t Survivors::CommitIndex() const {
  return std::ranges::max_element(found, {}, &Survivor::commit_index)->commit_index;
}

bool Survivors::Has(uint64_t id) const {
  return std::ranges::any_of(found,
                             [id](const Survivor& one) { return one.identity.member == id; });
}

const membership::Member* Survivors::Describe(uint64_t id) const {
  for (const Survivor& survivor : found) {
    if (const auto member = survivor.members.find(MemberId(id));
        member != survivor.members.end() && member->second.IsStarted()) {
      return &member->second;
    }
  }
  return nullptr;
}

std::string Survivors::Name(uint64_t id) const {
  if (const membership::Member* const member = Describe(id)) {
    return member->name;
  }
  const auto name = names_from_learners.find(id);
  return name != names_from_learners.end() ? name->second : HexId(id);
}

}  // namespace mainstay::cmd
