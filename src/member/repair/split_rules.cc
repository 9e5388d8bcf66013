#include "member/repair/split_rules.h"

#include <algorithm>
#include <iterator>

#include "fmt/format.h"

#include "base/common/fault_injection.h"
#include "base/common/text.h"
#include "member/repair/lineage_claim.h"

namespace mainstay::member {
namespace {

bool IsRecovery(const Lineage& lineage) {
  return lineage.start == LineageStart::kRestored || lineage.start == LineageStart::kForced;
}

// Returns true if `later` is known to have begun after `earlier`. The clocks decide only if neither
// lineage names the other as its parent.
bool Succeeds(const Lineage& later, const Lineage& earlier) {
  if (later.id == 0 || later.id == earlier.id || earlier.parent == later.id) {
    return false;
  }
  return (earlier.id != 0 && later.parent == earlier.id) || later.began_ms > earlier.began_ms;
}

// Returns true if `recovery` wins over `other`. A recovery is deliberate, whereas members can start
// empty by accident, so it wins over a bootstrap even if that came later.
bool Prevails(const Lineage& recovery, const Lineage& other) {
  return IsRecovery(recovery) && recovery.id != 0 &&
         (other.start == LineageStart::kBootstrapped || Succeeds(recovery, other));
}

// Returns how many of the rival's members are or were peers of this member.
int64_t CommonPeers(const OwnSide& own, const Rival& rival) {
  return std::ranges::count_if(rival.members, [&](const membership::Member& member) {
    return member.id != own.self.id &&
           (own.cluster.Find(member.id) != nullptr || own.cluster.removed.contains(member.id));
  });
}

// Returns true if the rival is the cluster from which this member, which started empty, has come.
// The flags need not yield that cluster's ID anymore: a restore can change the ID, and `kubeadm
// upgrade` reduces --initial-cluster to the member itself.
bool IsOwnCluster(const OwnSide& own, const Rival& rival, const membership::Member* place) {
  return rival.cluster_id == own.cluster.cluster_id ||
         (place != nullptr && place->name == own.self.name &&
          (IsRecovery(rival.lineage) || (!own.has_token && !place->client_urls.empty())));
}

Ruling RuleOnEmpty(const OwnSide& own, const Rival& rival, const membership::Member* place) {
  const bool has_partners = own.position == Position::kEmpty;
  // An initial member has a name from the beginning, and an added member has none.
  if (has_partners && place != nullptr && place->id != own.self.id && !place->IsStarted()) {
    return Ruling::kRefuseAsNew;
  }
  if (!IsOwnCluster(own, rival, place)) {
    // The survivor of a lost quorum has a new cluster ID, and no longer lists its former partners.
    const bool is_survivor = has_partners && place == nullptr && rival.has_quorum &&
                             rival.contact != Contact::kCalled && IsRecovery(rival.lineage);
    return is_survivor ? Ruling::kRefuseAsNew : Ruling::kContinue;
  }
  if (place == nullptr) {
    return has_partners && rival.has_quorum ? Ruling::kRefuseAsNew : Ruling::kContinue;
  }
  if (!place->client_urls.empty()) {
    if (HasMoved(own.self, *place)) {
      return Ruling::kRefuseMoved;
    }
    // A peer without a quorum may be left over from before a recovery.
    return rival.has_quorum ? Ruling::kRejoin : Ruling::kAwaitQuorum;
  }
  if (has_partners) {
    return IsRecovery(rival.lineage) ? Ruling::kRefuseAsNew : Ruling::kContinue;
  }
  // A member that has never served has forgotten nothing, so it may help to form the quorum.
  return Ruling::kRejoin;
}

Ruling RuleOnAlone(const OwnSide& own, const Rival& rival) {
  if (Prevails(rival.lineage, own.lineage)) {
    return Ruling::kStopAsFormer;
  }
  // A rival with common peers may consist of members that missed their own removal.
  if (Prevails(own.lineage, rival.lineage) || CommonPeers(own, rival) > 0) {
    return Ruling::kContinue;
  }
  const bool is_older_copy = own.lineage.id != 0 && own.lineage.id == rival.lineage.id;
  return is_older_copy || !IsRecovery(own.lineage) || Succeeds(rival.lineage, own.lineage)
             ? Ruling::kStopAsStray
             : Ruling::kContinue;
}

Ruling RuleOnMember(const OwnSide& own, const Rival& rival, bool has_place) {
  if (rival.contact == Contact::kRejected) {
    return Prevails(rival.lineage, own.lineage) ? Ruling::kStopAsFormer : Ruling::kContinue;
  }
  // Without a lineage ID, --force-new-cluster shows only in the member list, in which the forced
  // member is the last of the former peers. With two voters, an ordinary removal looks the same.
  const bool was_forced = rival.contact == Contact::kExpelled && !has_place &&
                          CommonPeers(own, rival) == 1 && own.cluster.Voters().size() > 2;
  return was_forced ? Ruling::kStopAsFormer : Ruling::kContinue;
}

// Such a rival is a stranger, with the two exceptions of invariant I2.
Ruling RuleOnOtherClusterId(const OwnSide& own,
                            const Rival& rival,
                            const membership::Member* place) {
  if (rival.contact == Contact::kRejected && own.lineage.id != 0 && rival.lineage.id != 0 &&
      rival.lineage.parent == own.lineage.id) {
    return Ruling::kStopAsFormer;
  }
  const bool founded_since = own.position == Position::kAlone &&
                             own.lineage.start == LineageStart::kBootstrapped &&
                             Succeeds(own.lineage, rival.lineage);
  return founded_since && IsOwnCluster(own, rival, place) ? Ruling::kStopAsStray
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

bool HasMoved(const membership::Member& self, const membership::Member& place) {
  MS_PLANT(kTakeMovedPlace, return false);
  return std::ranges::find_first_of(place.peer_urls, self.peer_urls) == place.peer_urls.end();
}

std::vector<std::string> RejoinUrls(const OwnSide& own, const Rival& rival) {
  std::vector<std::string> out{rival.url};  // A server that is moving may list its old URL.
  for (const membership::Member& member : rival.members) {
    std::ranges::copy_if(member.peer_urls, std::back_inserter(out), [&](const std::string& url) {
      return url != rival.url && std::ranges::count(own.self.peer_urls, url) == 0;
    });
  }
  return out;
}

Ruling RuleOn(const OwnSide& own, const Rival& rival) {
  const membership::Member* const place = PlaceOf(own.self, rival.members);
  if (own.position == Position::kEmpty || own.position == Position::kEmptyFounder) {
    return RuleOnEmpty(own, rival, place);
  }
  // A supervisor repeats a refused start, which must not succeed when one other member restarts.
  if (own.position == Position::kForcingAgain && rival.cluster_id == own.cluster.cluster_id) {
    return Ruling::kRefuseForce;
  }
  if (!rival.has_quorum) {
    return Ruling::kContinue;
  }
  const bool has_served_in_rival = place != nullptr && !place->client_urls.empty();
  bool yields_to_quorum =
      own.position == Position::kRestored && !own.lineage.despite_quorum && has_served_in_rival;
  MS_PLANT(kRestoreStopsQuorum, yields_to_quorum = false);
  if (yields_to_quorum) {
    return Ruling::kStopRestored;
  }
  const bool rival_is_recovery = IsRecovery(rival.lineage) && Succeeds(rival.lineage, own.lineage);
  bool rival_must_yield = rival.outlived && rival_is_recovery && !rival.lineage.despite_quorum;
  MS_PLANT(kRestoreStopsQuorum, rival_must_yield = false);
  if (rival_must_yield) {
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
  const std::string lineages =
      fmt::format("This member has {}. The cluster at {} has {}", DescribeLineage(own.lineage),
                  rival.url, DescribeLineage(rival.lineage));
  const membership::Member* const place = PlaceOf(own.self, rival.members);
  const char* const join_flags =
      place != nullptr
          ? "--initial-cluster-state existing and the current members in --initial-cluster"
          : "--join";
  switch (ruling) {
    case Ruling::kContinue:
      break;
    case Ruling::kRefuseForce:
      return fmt::format(
          "--force-new-cluster is refused, because {}, as {} shows. Remove the flag. To replace "
          "their data with this member's, stop all of them first, or add "
          "--force-new-cluster-despite-quorum",
          rival.has_quorum ? "the other members have a quorum"
                           : "the flag is not new and other members are running",
          rival.url);
    case Ruling::kRefuseAsNew:
      return fmt::format(
          "this member was {} the running cluster {:x} at {}, but its flags would create a new "
          "cluster; start it with {}",
          place == nullptr     ? "removed from"
          : place->IsStarted() ? "left out of the restore of"
                               : "added to",
          rival.cluster_id.value(), rival.url, join_flags);
    case Ruling::kAwaitQuorum:
      return fmt::format("member {:x} has already been bootstrapped", place->id.value());
    case Ruling::kRejoin:
      return fmt::format("this member has no data, but belongs to the cluster at {}", rival.url);
    case Ruling::kRefuseMoved:
      return fmt::format(
          "member {:x} has already been bootstrapped, and has moved to {}. If this is its old "
          "host, disable the service here. Otherwise give it that peer URL in its flags",
          place->id.value(), Join(place->peer_urls, ","));
    case Ruling::kStopRestored:
      return fmt::format(
          "this member was restored, but the other members still have a quorum and may hold later "
          "writes. {}. To repair only this member, move the restored directory away and start it "
          "with {}. To replace their data with the restore, {}add "
          "--force-new-cluster-despite-quorum",
          lineages, join_flags, rival.cluster_id == own.cluster.cluster_id ? "" : "stop them and ");
    case Ruling::kStopAsStray:
      return fmt::format(
          "this member has run as a cluster of its own on an emptied or outdated data directory, "
          "while its peers have a quorum without it. {}. To return to them, move the data "
          "directory away, and any --wal-dir too. Then start this member with the same flags, and "
          "restart its clients. The writes that only this member has accepted stay in the moved "
          "directory",
          lineages);
    case Ruling::kStopAsFormer:
      return fmt::format(
          "the cluster was restored or forced without this member. {}. To return to it, first give "
          "this member {}. Then move the data directory away, and any --wal-dir too",
          lineages, join_flags);
  }
  return "";
}

}  // namespace mainstay::member
