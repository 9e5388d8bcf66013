// Ties each member's place in the cluster to one data directory. Raft is safe only if a member never
// forgets its votes or the entries that it has acknowledged. A directory that was emptied or damaged
// has a new ID, so the other members can tell that it is not the one that made those promises.
//
// The leader records the ID of each directory in the configuration. From then on, votes and
// acknowledgments count only from that directory. Any other directory catches up without counting.
// The leader then gives it the place with two configuration changes:
//
// 1. The first change reserves the place, so that the old directory stops counting.
// 2. The second change assigns the place, so that the new directory begins to count.
//
// One change would not be enough. A member can be one configuration behind, so one majority could
// include the old directory while another includes the new one. The size of a majority never
// changes, and no step disturbs the leader.
//
// Sources     Kafka's KIP-853. "Places" in docs/internals/raft.md. tests/model checks the rules.
#include <algorithm>
#include <utility>

#include "base/common/fault_injection.h"
#include "raft/codec.h"
#include "raft/core.h"

namespace mainstay::raft {

void Core::BeginRecovery() {
  BecomeFollower(term_, kNoMember);
  recovering_ = true;
}

std::optional<Place> Core::RecordedPlace(MemberId id) const {
  const auto at = config_.places.members.find(id);
  return at == config_.places.members.end() ? std::nullopt : std::optional(at->second);
}

Directory Core::OwnDirectory() const {
  const std::optional<Place> place = RecordedPlace(options_.id);
  const bool holds = place == Place{options_.directory};
  // The only voter has nobody to catch up with, so its directory is the right one.
  if (recovering_ || (place && !holds && !IsOnlyVoter())) {
    return {options_.directory, Standing::kRecovering};
  }
  return holds ? Directory{options_.directory, Standing::kPlaced, config_index_}
               : Directory{options_.directory};
}

bool Core::HoldsPlace(MemberId id, const Directory& directory) const {
  // A member without a directory ID runs etcd, which promises nothing after the loss of a disk.
  if (directory.id == 0) {
    return true;
  }
  const std::optional<Place> place = RecordedPlace(id);
  if (!place) {
    return directory.standing != Standing::kRecovering;
  }
  // The sender may know before this member that the second change is committed.
  return place->directory == directory.id && (!place->reserved || directory.as_of > config_index_);
}

Voters Core::VotersAfter(const Entry& change) const {
  const ConfChange decoded = DecodeChangeOf(change).value_or(ConfChange());
  return ChangeConfState(config_, decoded).value_or(config_).voters;
}

bool Core::MayChangeVotersTo(const Voters& voters) const {
  const auto is_displaced = [this](MemberId id) {
    return progress_.contains(id) && !HoldsPlace(id, progress_.at(id).directory);
  };
  // Only a majority of holders can give the other voters their places. A new voter may never start.
  const auto holds = [&](MemberId id) { return progress_.contains(id) && !is_displaced(id); };
  return std::ranges::none_of(voters, is_displaced) ||
         2 * std::ranges::count_if(voters, holds) > std::ssize(voters);
}

bool Core::Counts(MemberId id, const Directory& directory) const {
  MS_PLANT(kCountAnyDirectory, return true);
  return HoldsPlace(id, directory);
}

bool Core::MaySucceed(MemberId id) const {
  const auto at = progress_.find(id);
  return at != progress_.end() && IsVoter(id) && HoldsPlace(id, at->second.directory);
}

// ---- Follower

bool Core::MayFollow(const Message& message) {
  if (message.directory.id != 0) {
    term_with_places_ = message.term;
  }
  if (!recovering_ || term_with_places_ == message.term) {
    return true;
  }
  // A leader without a directory ID would count this member's acknowledgments at once. Only a
  // heartbeat shows that, because other messages can lose the ID on their way.
  if (message.type == MessageType::kHeartbeat) {
    conflict_ = Conflict::kLeaderLacksPlaces;
  }
  return false;
}

bool Core::ShowsLostPlace(const Message& request) const {
  const std::optional<Place> place = RecordedPlace(options_.id);
  if (recovering_ || !place || !log_.conf_changes().empty() || request.to_directory == 0 ||
      request.to_directory == options_.directory) {
    return false;
  }
  return place->directory != options_.directory || request.directory.as_of > config_index_;
}

bool Core::MayVoteFor(const Message& request) const {
  // A candidate without a directory ID would count the vote of a recovering member.
  if (request.directory.id == 0) {
    return !recovering_;
  }
  MS_PLANT(kCountAnyDirectory, return true);
  // An emptied candidate may not know of its loss. A placed one may know a newer configuration.
  return HoldsPlace(request.from, request.directory) ||
         request.directory.standing == Standing::kPlaced;
}

void Core::MaybeFinishRecovery() {
  if (RecordedPlace(options_.id) == Place{options_.directory} && log_.applied() >= config_index_) {
    recovering_ = false;
  }
}

// ---- Leader

Progress* Core::AcceptResponse(const Message& response) {
  Progress* const progress = FindProgress(response.from);
  if (progress == nullptr) {
    return nullptr;
  }
  if (progress->catch_up_to && progress->directory.id != response.directory.id) {
    // Two hosts can use one member ID. The second must not interrupt one that holds the place.
    if ((progress->recent_active || progress->was_active) &&
        HoldsPlace(response.from, progress->directory) &&
        !HoldsPlace(response.from, response.directory)) {
      return nullptr;
    }
    *progress = NewProgress();
  }
  progress->catch_up_to = progress->catch_up_to.value_or(log_.committed());
  progress->recent_active = true;
  if (std::exchange(progress->directory, response.directory) != response.directory) {
    MaybeCommit();  // Earlier acknowledgments may have begun to count.
  }
  MaybeChangePlaces();
  return progress;
}

// A failed first join must not cost the quorum. Suppose that A is alone, and that B is added as a
// voter. B responds, and A records B's directory. B then fails before it has served, and its
// installer wipes the directory and tries again. The new directory would not count, and A could not
// commit the entries that move the place without it. So the leader waits until B has served.
//
// A takes part in every majority of these two voters, so nothing that B forgets meanwhile is lost. With
// more voters there is no such member, and the others can move the place, so the leader does not wait.
bool Core::MayRecordFirstDirectory(MemberId id) const {
  const bool is_in_every_majority = IsVoter(id) && config_.voters.size() == 2;
  return !is_in_every_majority || options_.has_served(id);
}

std::optional<Place> Core::NextPlace(MemberId id, const Progress& progress) const {
  const std::optional<Place> place = RecordedPlace(id);
  const Directory& directory = progress.directory;
  if (id == options_.id) {
    // The record is of use only to a peer that knows directory IDs.
    const bool needed = place || std::ranges::any_of(progress_, [](const auto& peer) {
                          return peer.second.directory.id != 0;
                        });
    return needed ? std::optional(Place{options_.directory}) : std::nullopt;
  }
  if (!progress.catch_up_to) {
    return place;
  }
  if (directory.id == 0) {
    return std::nullopt;
  }
  if (!place && HoldsPlace(id, directory)) {
    return MayRecordFirstDirectory(id) ? std::optional(Place{directory.id}) : std::nullopt;
  }
  if (place && place->directory == directory.id) {
    return Place{directory.id};
  }
  // A former holder is about to learn of its loss. It then stops, and returns with a new ID.
  const bool ready =
      progress.match() >= *progress.catch_up_to && directory.standing != Standing::kPlaced;
  return ready ? Place{directory.id, true} : place;
}

void Core::MaybeChangePlaces() {
  const auto is_current = [this](const auto& peer) {
    return NextPlace(peer.first, peer.second) == RecordedPlace(peer.first);
  };
  if (role_ != Role::kLeader || options_.directory == 0 || pending_conf_index_ > log_.applied()) {
    return;
  }
  if (std::ranges::all_of(progress_, is_current) || !CommittedInOwnTerm()) {
    return;
  }
  Places places;
  // The entry has all places, because a member that ran etcd has missed the earlier entries.
  for (const auto& [id, progress] : progress_) {
    if (const std::optional<Place> place = NextPlace(id, progress)) {
      places.members[id] = *place;
    }
  }
  AppendProposals({{EntryType::kConfChange, EncodeConfChange(ChangeOfPlaces(places))}});
}

}  // namespace mainstay::raft
