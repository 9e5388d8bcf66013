// The rules that keep one cluster from becoming two. They decide what a member does when it meets a
// rival: a group of servers whose member list or lineage disagrees with this member's.
//
// Role        start_check.h applies the rules before a member starts, and SplitGuard applies them
//             while it runs. Both get their facts from a Survey.
// Invariants  I1 A member that holds data stops only for a rival that has a quorum.
//             I2 A rival with another cluster ID counts only if it was restored from this member's
//                lineage, or if it lists this member, which has since started empty.
//             I3 A member with other voters stops only for a rival at the address of a peer.
//             I4 No rule discards data.
//             I5 A serving member stops for a later lineage only if the operator has said so.
// Threads     All functions are pure and thread-safe.
// Sources     docs/concepts/one-cluster.md has the same rules as a table. See also decision D135.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "base/common/lineage.h"
#include "store/membership/cluster.h"

namespace mainstay::member {

// The state in which a member meets a rival.
enum class Position : uint8_t {
  // The member holds no data, and its flags create a cluster together with other members.
  kEmpty,
  // The member holds no data, and its flags create a cluster of one. Such a member is a "founder".
  kEmptyFounder,
  kRestored,  // The member was restored, and has not served yet.
  kAlone,     // The member is the only voter of its cluster in any other state.
  kMember,   // The member has other voters beside it, or does not know its cluster well enough yet.
  kForcing,  // The member is about to carry out --force-new-cluster.
  // Like kForcing, but an earlier start has already had the flag, so it may be a forgotten one.
  kForcingAgain,
};

// What the rules need to know about this member.
struct OwnSide {
  Position position = Position::kMember;
  membership::Member self;  // Only the ID, the name and the peer URLs are used.
  membership::View cluster;
  Lineage lineage{};
  // True if --initial-cluster-token is set. Another cluster ID may then be what the operator wants.
  bool has_token = false;
};

// How a rival came to this member's attention.
enum class Contact : uint8_t {
  kListed,    // The flags or the stored member list name it, and this member has not started yet.
  kCalled,    // It sent Raft traffic, although it is not a member. Anybody can do that.
  kRejected,  // It has the address of a member, and says that the clusters differ.
  kExpelled,  // It has the address of a member, and says that this member was removed.
};

// A cluster as one of its servers describes it.
struct Rival {
  Contact contact = Contact::kListed;
  std::string url;  // The peer URL of the server that was asked.
  ClusterId cluster_id;
  std::vector<membership::Member> members{};
  Lineage lineage{};  // Has the default values if the server runs etcd.
  // True if the server has completed a linearizable read, or if a majority of the rival's voters
  // respond and can vote. This member does not count.
  bool has_quorum = false;
  bool outlived = false;  // True if this cluster was serving when it first met the rival.
};

// What a member does about a rival. If there are several rivals, the greatest value wins.
enum class Ruling : uint8_t {
  kContinue,
  kRefuseForce,   // The member does not start, because the cluster needs no recovery.
  kRefuseAsNew,   // The member does not start, because its flags must make it join the rival.
  kAwaitQuorum,   // The member has lost its data, and serves nobody until the rival has a quorum.
  kRejoin,        // The member takes its place in the rival, and fetches the data from there.
  kRefuseMoved,   // The member has no data, and its place has moved to other peer URLs.
  kStopRestored,  // The member stops, because the cluster that it was restored beside still serves.
  kStopAsStray,   // The member stops, because it runs alone on an empty or outdated directory.
  kStopAsFormer,  // The member stops, because the cluster was restored or forced without it.
};

// Returns what the member `own` must do about `rival`.
Ruling RuleOn(const OwnSide& own, const Rival& rival);

// Returns the entry of `members` that has the ID or a peer URL of `self`, or null if there is none.
const membership::Member* PlaceOf(const membership::Member& self,
                                  const std::vector<membership::Member>& members);

// Returns true if `place` has none of the peer URLs of `self`.
bool HasMoved(const membership::Member& self, const membership::Member& place);

// Returns the peer URLs that a member without data must ask before it starts again.
std::vector<std::string> RejoinUrls(const OwnSide& own, const Rival& rival);

// Returns the cause of `ruling` and the operator's next step, as an error message.
// REQUIRES: `ruling` is the result of RuleOn(own, rival).
std::string ExplainRuling(Ruling ruling, const OwnSide& own, const Rival& rival);

}  // namespace mainstay::member
