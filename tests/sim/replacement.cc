// Implements the operator actions of the Faults class: leadership transfer and member replacement.
// A replacement that is in progress runs to completion even after Faults::End(), so that the
// cluster has all its members for the final checks.
#include <algorithm>
#include <map>
#include <utility>

#include "fmt/format.h"

#include "tests/sim/faults.h"

namespace mainstay::sim {
namespace {

constexpr Span kClientTimeout = std::chrono::seconds(10);
constexpr Span kRetry = std::chrono::seconds(1);

}  // namespace

int Faults::OtherNode(int than) {
  const auto count = static_cast<int>(cluster_.nodes.size());
  return (than + 1 + static_cast<int>(world_.random().Below(static_cast<uint64_t>(count - 1)))) %
         count;
}

void Faults::MoveLeader(Span) {
  const int leader = cluster_.Leader();
  if (leader < 0) {
    return;
  }
  const MemberId to = cluster_.nodes[static_cast<size_t>(OtherNode(leader))]->id();
  cluster_.client_network.MoveLeader(leader, to, kClientTimeout, [](const Response&) {});
}

// Replaces a random member without pausing any other. In half of the cases the old member is killed
// before it is removed from the cluster.
void Faults::Replace(Span) {
  ReplaceWhileFreezing(Span(0));
}

void Faults::ReplaceWhileFreezing(Span length) {
  Node& node = AnyNode();
  if (!node.running() || DataIsMissing() || cluster_.nodes.size() < 3) {
    return;
  }
  replaced_ = &node;
  freeze_length_ = length;
  as_learner_ = world_.Chance(50);
  node.absent = true;
  const MemberId id = node.id();
  if (world_.Chance(50)) {
    node.Kill();
  }
  FreezeThen([this, id] { RemoveMember(id); });
}

// Sometimes pauses a member other than the one being replaced, and then runs `step`. A pause is
// harder for the leader to detect than a crash, because the connections of a paused process stay
// open.
void Faults::FreezeThen(absl::AnyInvocable<void()> step) {
  Node& node = *cluster_.nodes[static_cast<size_t>(OtherNode(replaced_->number()))];
  if (freeze_length_ == Span(0) || ended_ || !node.running() || world_.Chance(25)) {
    return step();
  }
  node.Pause(freeze_length_);
  world_.After(world_.Between(Span(0), freeze_length_ / 2), std::move(step));
}

void Faults::ChangeMembers(int via, member::MemberChange change, ClientNetwork::Done done) {
  std::map<MemberId, MonoTime> frozen_until;
  for (const std::unique_ptr<Node>& node : cluster_.nodes) {
    if (node->running() && node->process().paused_until() > world_.now()) {
      frozen_until[node->id()] = node->process().paused_until();
    }
  }
  const bool adds = change.kind == member::MemberChange::Kind::kAdd;
  auto check = [this, adds, frozen_until, done = std::move(done)](Response response) mutable {
    if (response.ok()) {
      // The cluster has accepted the membership change, so check that a majority of the resulting
      // voters is up. A voter counts as down if this change has just added it, or if it was paused
      // during the whole request.
      const auto& result = std::get<member::MembersResult>(response.body);
      const std::vector<MemberId> voters = result.members->Voters();
      size_t down = adds && !result.members->Find(result.changed)->is_learner ? 1 : 0;
      for (const std::unique_ptr<Node>& node : cluster_.nodes) {
        const auto frozen = frozen_until.find(node->id());
        down += frozen != frozen_until.end() && frozen->second > world_.now() && node->running() &&
                node->process().paused_until() >= frozen->second &&
                std::count(voters.begin(), voters.end(), node->id()) > 0;
      }
      if (voters.size() - down <= voters.size() / 2) {
        world_.Violation(fmt::format("an accepted membership change leaves {} of {} voters down",
                                     down, voters.size()));
      }
    }
    done(std::move(response));
  };
  cluster_.client_network.ChangeMembers(via, std::move(change), kClientTimeout, std::move(check));
}

void Faults::RemoveMember(MemberId id) {
  ChangeMembers(OtherNode(replaced_->number()),
                {.kind = member::MemberChange::Kind::kRemove, .id = id},
                [this, id](const Response& response) {
                  if (response.ok() || (response.outcome == Response::Outcome::kResponded &&
                                        response.error == Error::kMemberNotFound)) {
                    if (replaced_->running()) {
                      replaced_->Kill();
                    }
                    return FreezeThen([this] { AddMember(); });
                  }
                  world_.After(kRetry, [this, id] { RemoveMember(id); });
                });
}

void Faults::AddMember() {
  const std::string url = Network::PeerUrlOf(replaced_->number());
  const int via = OtherNode(replaced_->number());
  ChangeMembers(
      via,
      {.kind = member::MemberChange::Kind::kAdd, .peer_urls = {url}, .is_learner = as_learner_},
      [this, url, via](const Response& response) {
        if (response.ok()) {
          return Join(std::get<member::MembersResult>(response.body));
        }
        // Check whether the member was added despite the error, and if so, continue with Join(). An
        // earlier attempt may have added it and lost the response.
        if (const Node& node = *cluster_.nodes[static_cast<size_t>(via)];
            response.outcome == Response::Outcome::kResponded && node.running()) {
          member::MembersResult members{MemberId(0), node.server().Members()};
          for (const auto& [id, member] : members.members->members) {
            if (member.peer_urls.front() == url && id != replaced_->id()) {
              members.changed = id;
            }
          }
          if (members.changed != MemberId(0)) {
            return Join(members);
          }
        }
        world_.After(kRetry, [this] { AddMember(); });
      });
}

void Faults::Join(const member::MembersResult& members) {
  member::JoinedCluster cluster{members.members->cluster_id, members.changed, {}};
  for (const auto& [id, member] : members.members->members) {
    cluster.members.push_back({id, member.peer_urls});
  }
  Node& node = *replaced_;
  node.Replace(std::move(cluster));
  node.absent = false;
  if (const Status status = node.Start(); !status.ok()) {
    world_.Violation(
        fmt::format("member {} does not join: {}", node.number(), std::string(Message(status))));
  }
  FreezeThen([this, id = members.changed] { Promote(id); });
}

// Promotes the new member if it is a learner. Then waits until the new member is ready before it
// allows another replacement. An earlier replacement could remove the only member that has heard of
// the new member. The others would then wait forever for the removed member.
void Faults::Promote(MemberId id) {
  if (!as_learner_) {
    if (replaced_->ready()) {
      replaced_ = nullptr;
    } else {
      world_.After(kRetry, [this, id] { Promote(id); });
    }
    return;
  }
  ChangeMembers(OtherNode(replaced_->number()),
                {.kind = member::MemberChange::Kind::kPromote, .id = id},
                [this, id](const Response& response) {
                  as_learner_ = !response.ok() && response.error != Error::kMemberNotLearner;
                  world_.After(kRetry, [this, id] { Promote(id); });
                });
}

}  // namespace mainstay::sim
