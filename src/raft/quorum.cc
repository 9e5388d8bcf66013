#include "raft/quorum.h"

#include <algorithm>

#include "absl/container/inlined_vector.h"

#include "base/common/check.h"

namespace mainstay::raft {

Index MajorityIndex(const Voters& voters, MatchOf match) {
  MS_CHECK(!voters.empty());
  // This runs for every acknowledgment. Up to 8 voters, which covers usual clusters, need no
  // allocation.
  absl::InlinedVector<Index, 8> matches;
  for (MemberId id : voters) {
    matches.push_back(match(id));
  }
  // Return the (n/2 + 1)-th largest match index, because a majority of n voters is n/2 + 1.
  // `position` is the place of that match index when `matches` is sorted in ascending order.
  const auto position = static_cast<ptrdiff_t>(voters.size() - (voters.size() / 2 + 1));
  std::nth_element(matches.begin(), matches.begin() + position, matches.end());
  return matches[static_cast<size_t>(position)];
}

VoteResult MajorityVote(const Voters& voters, const std::map<MemberId, bool>& votes) {
  size_t yes = 0;
  size_t open = 0;
  for (MemberId id : voters) {
    const auto vote = votes.find(id);
    if (vote == votes.end()) {
      ++open;
    } else if (vote->second) {
      ++yes;
    }
  }
  const size_t needed = voters.size() / 2 + 1;
  if (yes >= needed) {
    return VoteResult::kWon;
  }
  return yes + open >= needed ? VoteResult::kPending : VoteResult::kLost;
}

bool HasMember(const Voters& list, MemberId id) {
  return std::binary_search(list.begin(), list.end(), id);
}

void InsertMember(Voters* list, MemberId id) {
  const auto at = std::lower_bound(list->begin(), list->end(), id);
  if (at == list->end() || *at != id) {
    list->insert(at, id);
  }
}

void EraseMember(Voters* list, MemberId id) {
  const auto at = std::lower_bound(list->begin(), list->end(), id);
  if (at != list->end() && *at == id) {
    list->erase(at);
  }
}

}  // namespace mainstay::raft
