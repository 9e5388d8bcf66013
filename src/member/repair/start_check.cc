#include "member/repair/start_check.h"

#include <utility>

#include "fmt/format.h"

#include "base/common/log.h"
#include "base/common/text.h"
#include "member/datadir/first_entries.h"
#include "member/datadir/split_marks.h"
#include "member/repair/survey.h"
#include "member/transport/routes.h"

namespace mainstay::member {
namespace {

Status RefuseStart(Ruling ruling, const OwnSide& own, const Rival& rival) {
  constexpr char kLostDataAdvice[] =
      "this member has lost its data directory; check --data-dir. It rejoins at its next start if "
      "the other members have a quorum by then. If they cannot have one without this member, as in "
      "a cluster of two, run `mainstayctl recover-quorum`; see docs/operations/quorum-loss.md";
  return WithAdvice(FailedPrecondition(ExplainRuling(ruling, own, rival)),
                    ruling == Ruling::kAwaitQuorum ? kLostDataAdvice : kOneClusterAdvice);
}

// Surveys `urls` and the peers in own.cluster, and returns what the rules say.
Survey::Decision AskListedPeers(const Environment& env,
                                const OwnSide& own,
                                std::vector<std::string> urls = {}) {
  if (!env.get_from_peer) {
    return {};
  }
  for (const auto& [id, member] : own.cluster.members) {
    if (id != own.self.id) {
      urls.insert(urls.end(), member.peer_urls.begin(), member.peer_urls.end());
    }
  }
  const auto get = [&env](const std::string& url, const char* path) {
    StatusOr<PeerDocument> response = env.get_from_peer(url, path);
    if (!response.ok()) {
      MS_LOG(kInfo, "a peer does not respond")
          .Str("address", url)
          .Error(Message(response.status()));
    }
    return response;
  };
  Survey survey(get, own.self);
  for (const std::string& url : urls) {
    survey.Ask(url, Contact::kListed);
  }
  return survey.Decide(own);
}

// Returns the cluster that the flags would create.
StatusOr<OwnSide> SideOfFlags(const Options& options) {
  MS_ASSIGN_OR_RETURN(const NewMember who, NewMemberFrom(options));
  OwnSide own;
  own.position = who.initial_members.size() == 1 ? Position::kEmptyFounder : Position::kEmpty;
  own.cluster.cluster_id = who.ids.cluster;
  for (const membership::Member& member : who.initial_members) {
    own.cluster.members[member.id] = member;
  }
  own.self = own.cluster.members[who.ids.member];
  return own;
}

// Returns the settings with which this member takes its place in `rival`.
StatusOr<JoinedCluster> TakePlace(const Environment& env, const OwnSide& own, const Rival& rival) {
  const membership::Member& place = *PlaceOf(own.self, rival.members);
  for (const std::string& url : place.peer_urls) {
    // This process does not serve its peer port yet, so a response comes from another process.
    if (const auto other = env.get_from_peer(url, transport::kMembersRoute.path);
        other.ok() && other->cluster_id == rival.cluster_id) {
      return FailedPrecondition(
          fmt::format("member {:x} is already running at {}; give this member a name and peer "
                      "URLs of its own, and start it with --join",
                      place.id.value(), url));
    }
  }
  JoinedCluster out{rival.cluster_id, place.id, {}, !place.client_urls.empty()};
  for (const membership::Member& member : rival.members) {
    out.members.push_back({member.id, member.peer_urls});
  }
  return out;
}

// Decides whether a member without data creates a cluster or rejoins one. `mark` is set if an
// earlier start has created a cluster here and then met the member's real cluster.
Status CheckEmptyStart(Options& options,
                       const Environment& env,
                       const DataDir& dir,
                       const std::optional<SplitMark>& mark) {
  MS_ASSIGN_OR_RETURN(OwnSide own, SideOfFlags(options));
  own.has_token = !mark && HasClusterToken(options);
  const auto [ruling, rival] =
      AskListedPeers(env, own, mark ? mark->rejoin_urls : std::vector<std::string>());
  if (ruling == Ruling::kContinue) {
    return mark ? FailedPrecondition(fmt::format(
                      "this member has lost its data or has moved, and no server at {} lists it "
                      "now. Start the "
                      "other members, and then this one. To create a new cluster instead, or to "
                      "join with other flags, move {} away",
                      Join(mark->rejoin_urls, " or "), options.data_dir))
                : absl::OkStatus();
  }
  if (ruling == Ruling::kAwaitQuorum || ruling == Ruling::kRefuseMoved) {
    // A supervisor repeats the start, which must not succeed once the peers are silent.
    MS_RETURN_IF_ERROR(env.files.MakeDirs(dir.member));
    MS_RETURN_IF_ERROR(WriteSplitMark(env.files, dir.member,
                                      {ExplainRuling(ruling, own, rival), RejoinUrls(own, rival)}));
  }
  if (ruling != Ruling::kRejoin) {
    return RefuseStart(ruling, own, rival);
  }
  MS_ASSIGN_OR_RETURN(options.join, TakePlace(env, own, rival));
  MS_LOG(kWarn, "rejoining the cluster instead of creating a new one")
      .Str("data-dir", options.data_dir)
      .Str("reason", ExplainRuling(ruling, own, rival));
  return mark ? PutMemberAside(env.files, dir, env.random.Next64()) : absl::OkStatus();
}

// Clears the flags in `options` that are left over from an earlier recovery. Returns the position
// in which a remaining --force-new-cluster is judged.
StatusOr<Position> IgnoreLeftoverForce(Options& options,
                                       const Environment& env,
                                       const DataDir& dir) {
  if (!options.force_new_cluster || options.force_always) {
    return Position::kForcing;
  }
  MS_ASSIGN_OR_RETURN(const EarlierForce earlier, ReadEarlierForce(env.files, dir.member, options));
  const std::string advice =
      fmt::format("remove the flag; to force the cluster again, delete {} and restart",
                  dir.member + kForceUsedFile);
  if (earlier.with_override && std::exchange(options.force_despite_quorum, false)) {
    MS_LOG(kWarn, "ignoring a leftover --force-new-cluster-despite-quorum").Str("advice", advice);
  }
  if (earlier.used_here && !options.force_despite_quorum) {
    MS_LOG(kWarn, "ignoring --force-new-cluster, because the previous start had the flag too")
        .Str("advice", advice);
    options.force_new_cluster = false;
  }
  return earlier.given ? Position::kForcingAgain : Position::kForcing;
}

Status CheckMayForce(const Environment& env, const DataDir& dir, OwnSide own) {
  if (const membership::Member* const listed = own.cluster.Find(own.self.id)) {
    own.self = *listed;
  }
  // Ask twice, because a slow peer that is taken for dead would be forced out.
  for (int attempt = 0; attempt < 2; ++attempt) {
    if (const auto [ruling, rival] = AskListedPeers(env, own); ruling != Ruling::kContinue) {
      MS_RETURN_IF_ERROR(RecordRefusedForce(env.files, dir.member));
      return RefuseStart(ruling, own, rival);
    }
  }
  return absl::OkStatus();
}

}  // namespace

StatusOr<BootResult> BootWithoutSplit(Options& options,
                                      const Environment& env,
                                      const LogOpener& open_log) {
  const Options flags = options;
  MS_ASSIGN_OR_RETURN(const DataDir dir, SurveyDataDir(env.files, options));
  MS_ASSIGN_OR_RETURN(const std::optional<SplitMark> mark, ReadSplitMark(env.files, dir.member));
  const bool is_empty = dir.is_new || (mark && !mark->rejoin_urls.empty());
  options.force_new_cluster = options.force_new_cluster && !is_empty;
  MS_ASSIGN_OR_RETURN(const Position forcing, IgnoreLeftoverForce(options, env, dir));
  if (is_empty && !options.join) {
    MS_RETURN_IF_ERROR(CheckEmptyStart(options, env, dir, mark));
  } else if (mark && !dir.is_new && !options.force_new_cluster) {
    MS_ASSIGN_OR_RETURN(const auto lineage, ReadLineage(env.files, dir.member));
    const bool overrides = options.force_despite_quorum && lineage && lineage->unused;
    MS_RETURN_IF_ERROR(overrides ? absl::OkStatus() : StoppedBySplit(dir.member, *mark));
  }
  const auto may_force = [&](MemberId self, const membership::View& cluster) {
    return options.force_despite_quorum ? absl::OkStatus()
                                        : CheckMayForce(env, dir, {forcing, {.id = self}, cluster});
  };
  MS_ASSIGN_OR_RETURN(BootResult boot, Boot(options, env, open_log, may_force));
  MS_RETURN_IF_ERROR(RemoveSplitMark(env.files, dir.member));
  MS_RETURN_IF_ERROR(RecordForceFlag(env.files, dir.member, flags));
  return boot;
}

}  // namespace mainstay::member
