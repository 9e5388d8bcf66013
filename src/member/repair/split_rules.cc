#include "member/repair/split_rules.h"

#include <algorithm>

#include "fmt/format.h"

#include "member/repair/history_claim.h"

namespace mainstay::server {
namespace {

bool IsRecovery(const History& history) {
  return history.start == HistoryStart::kRestored || history.start == HistoryStart::kForced;
}

// Returns true if `later` is known to have begun after `earlier`. The clocks decide only if neither
// history names the other as its parent.
bool Succeeds(const History& later, const History& earlier) {
  if (later.id == 0 || later.id == earlier.id || earlier.parent == later.id) {
    return false;
  }
  return (earlier.id != 0 && later.parent == earlier.id) || later.began_ms > earlier.began_ms;
}

// Returns how many of the rival's members are or were peers of this member.
int64_t CommonPeers(const OwnSide& own, const Rival& rival) {
  return std::ranges::count_if(rival.members, [&](const membership::Member& member) {
    return member.id != own.self.id &&
           (own.cluster.Find(member.id) != nullptr || own.cluster.removed.contains(member.id));
  });
}

// Returns true if the rival is this member's own cluster although its cluster ID differs. A restore
// can change that ID while the flags stay as they were. In any other case the operator has changed
// the flags, in order to create another cluster.
bool IsOwnClusterRestored(const OwnSide& own, const Rival& rival, const membership::Member& place) {
  return rival.has_quorum && IsRecovery(rival.history) && place.name == own.self.name;
}

Ruling RuleOnEmpty(const OwnSide& own, const Rival& rival, const membership::Member& place) {
  const bool served = !place.client_urls.empty();
  if (!served && own.position == Position::kEmpty) {
    // An initial member has a name from the beginning, and an added member has none.
    return place.id != own.self.id && !place.IsStarted() ? Ruling::kRefuseAsNew : Ruling::kContinue;
  }
  if (rival.cluster_id != own.cluster.cluster_id) {
    return IsOwnClusterRestored(own, rival, place) ? Ruling::kRejoin : Ruling::kContinue;
  }
  // A member that has never served has forgotten nothing, so it may help to form the quorum.
  return rival.has_quorum || !served ? Ruling::kRejoin : Ruling::kAwaitQuorum;
}

Ruling RuleOnAlone(const OwnSide& own, const Rival& rival) {
  if (IsRecovery(rival.history) && Succeeds(rival.history, own.history)) {
    return Ruling::kStopAsFormer;
  }
  if (CommonPeers(own, rival) > 0) {
    return Ruling::kContinue;  // The rival may consist of members that missed their own removal.
  }
  const bool is_older_copy = own.history.id != 0 && own.history.id == rival.history.id;
  return is_older_copy || own.history.start == HistoryStart::kBootstrapped ||
                 Succeeds(rival.history, own.history)
             ? Ruling::kStopAsStray
             : Ruling::kContinue;
}

Ruling RuleOnMember(const OwnSide& own, const Rival& rival, bool has_place) {
  if (rival.contact == Contact::kRejected) {
    return IsRecovery(rival.history) && Succeeds(rival.history, own.history) ? Ruling::kStopAsFormer
                                                                             : Ruling::kContinue;
  }
  // Without a history ID, --force-new-cluster shows only in the member list, in which the forced
  // member is the last of the former peers. With two voters, an ordinary removal looks the same.
  const bool was_forced = rival.contact == Contact::kExpelled && !has_place &&
                          CommonPeers(own, rival) == 1 && own.cluster.Voters().size() > 2;
  return was_forced ? Ruling::kStopAsFormer : Ruling::kContinue;
}

// Such a rival is a stranger, unless it is a restore of this member's own cluster.
Ruling RuleOnOtherClusterId(const OwnSide& own,
                            const Rival& rival,
                            const membership::Member* place) {
  if (rival.contact == Contact::kRejected && own.history.id != 0 &&
      rival.history.parent == own.history.id) {
    return Ruling::kStopAsFormer;
  }
  const bool founded_since = own.position == Position::kAlone &&
                             own.history.start == HistoryStart::kBootstrapped &&
                             rival.history.began_ms != 0 && Succeeds(own.history, rival.history);
  return founded_since && place != nullptr && IsOwnClusterRestored(own, rival, *place)
             ? Ruling::kStopAsStray
             : Ruling::kContinue;
}

}  // namespace

const membership::Member* PlaceOf(const membership::Member& self,
                                  const std::vector<membership::Member>& members) {
  const auto found = std::ranges::find_if(members, [&](const membership::Member& member) {
    return member.id == self.id ||
           std::ranges::find_first_of(member.peer_urls, self.peer_urls) != member.peer_urls.end();
  });
  return found != members.end() ? &*found : nullptr;
}

Ruling RuleOn(const OwnSide& own, const Rival& rival) {
  const membership::Member* const place = PlaceOf(own.self, rival.members);
  if (own.position == Position::kEmpty || own.position == Position::kEmptyFounder) {
    return place != nullptr ? RuleOnEmpty(own, rival, *place) : Ruling::kContinue;
  }
  if (!rival.has_quorum) {
    return Ruling::kContinue;
  }
  if (rival.cluster_id != own.cluster.cluster_id) {
    return RuleOnOtherClusterId(own, rival, place);
  }
  if (own.position == Position::kForcing) {
    return Ruling::kRefuseForce;
  }
  if (own.position == Position::kAlone && rival.contact == Contact::kCalled) {
    return place != nullptr ? RuleOnAlone(own, rival) : Ruling::kContinue;
  }
  return RuleOnMember(own, rival, place != nullptr);
}

std::string ExplainRuling(Ruling ruling, const OwnSide& own, const Rival& rival) {
  const std::string histories =
      fmt::format("This member has {}. The cluster at {} has {}", DescribeHistory(own.history),
                  rival.url, DescribeHistory(rival.history));
  switch (ruling) {
    case Ruling::kContinue:
      break;
    case Ruling::kRefuseForce:
      return fmt::format(
          "--force-new-cluster is refused, because the other members have a quorum, as {} shows. "
          "Remove the flag. To replace their data with this member's, stop them first, or add "
          "--force-new-cluster-despite-quorum",
          rival.url);
    case Ruling::kRefuseAsNew:
      return fmt::format(
          "this member was added to the running cluster {:x} at {}, but its flags would create a "
          "new cluster; start it with --initial-cluster-state existing",
          rival.cluster_id.value(), rival.url);
    case Ruling::kAwaitQuorum:
      return fmt::format("member {:x} has already been bootstrapped",
                         PlaceOf(own.self, rival.members)->id.value());
    case Ruling::kRejoin:
      return fmt::format("this member has no data, but belongs to the cluster at {}", rival.url);
    case Ruling::kStopAsStray:
      return fmt::format(
          "this member has run as a cluster of its own on an emptied or outdated data directory, "
          "while its peers have a quorum without it. {}. To return to them, move the data "
          "directory away, start this member with the same flags, and restart its clients. The "
          "writes that only this member has accepted stay in the moved directory",
          histories);
    case Ruling::kStopAsFormer:
      return fmt::format(
          "the cluster was restored or forced without this member. {}. To return to it, move the "
          "data directory away, and start this member with {}",
          histories,
          PlaceOf(own.self, rival.members) != nullptr
              ? "--initial-cluster-state existing and the current members in --initial-cluster"
              : "--join");
  }
  return "";
}

}  // namespace mainstay::server
