#include "server/membership_changes.h"

#include <algorithm>
#include <utility>

#include "common/log.h"
#include "membership/member.h"
#include "server/peer_calls.h"

namespace mainstay::server {
namespace {

// A member counts as healthy once it has been connected for so long without a break.
constexpr std::chrono::nanoseconds kHealthyFor = std::chrono::seconds(5);

size_t Quorum(size_t voters) {
  return voters / 2 + 1;
}

raft::ConfChange ToConfChange(const MemberChange& change) {
  using Kind = MemberChange::Kind;
  raft::ConfChange out;
  out.node_id = change.id;
  membership::ChangeContext context;
  context.member.id = change.id;
  context.member.peer_urls = change.peer_urls;
  switch (change.kind) {
    case Kind::kAdd:
      out.type = change.is_learner ? raft::ConfChangeType::kAddLearnerNode
                                   : raft::ConfChangeType::kAddNode;
      context.member.is_learner = change.is_learner;
      break;
    case Kind::kRemove:
      out.type = raft::ConfChangeType::kRemoveNode;
      return out;
    case Kind::kUpdate:
      out.type = raft::ConfChangeType::kUpdateNode;
      break;
    case Kind::kPromote:
      out.type = raft::ConfChangeType::kAddNode;
      context.is_promote = true;
      break;
  }
  out.context = Buffer::Copy(membership::ChangeContextToJson(context));
  return out;
}

void LogRefusal(std::string_view what, MemberId self, MemberId id, Error error) {
  MS_LOG(kWarn, what)
      .Hex("local-member-id", self.value())
      .Hex("requested-member-id", id.value())
      .Str("error",
           error == Error::kUnhealthy ? "unhealthy cluster" : "not enough started members");
}

}  // namespace

MembershipChanges::MembershipChanges(Params params)
    : p_(params),
      promoted_total_(p_.metrics.AddCounter(
          "etcd_server_learner_promote_successes",
          "The total number of successful learner promotions while this member is leader.")) {}

void MembershipChanges::Change(MemberChange change, Responder responder) {
  switch (change.kind) {
    case MemberChange::Kind::kAdd:
      Add(std::move(change), std::move(responder));
      break;
    case MemberChange::Kind::kUpdate:
      Update(change, std::move(responder));
      break;
    case MemberChange::Kind::kRemove:
      Remove(std::move(change), std::move(responder));
      break;
    case MemberChange::Kind::kPromote:
      Promote(std::move(change), std::move(responder));
      break;
  }
}

void MembershipChanges::Add(MemberChange change, Responder responder) {
  StatusOr<std::vector<std::string>> urls = membership::ParseUrls(change.peer_urls);
  if (!urls.ok()) {
    return responder.Send(Error::kMemberBadUrls);
  }
  change.peer_urls = *std::move(urls);
  const auto now = std::chrono::duration_cast<std::chrono::seconds>(p_.clock.WallNow());
  change.id = membership::ComputeMemberId(change.peer_urls, "", now.count());
  if (const Error refusal = MayAdd(change); refusal != Error::kOk) {
    return responder.Send(refusal);
  }
  p_.consensus.ProposeConfChange(ToConfChange(change), std::move(responder));
}

// The URLs keep their order, as in etcd. Unlike etcd we check them, since a bad one cuts the member off.
void MembershipChanges::Update(const MemberChange& change, Responder responder) {
  if (change.peer_urls.empty() ||
      !std::all_of(change.peer_urls.begin(), change.peer_urls.end(),
                   [](const std::string& url) { return membership::CheckUrl(url).ok(); })) {
    return responder.Send(Error::kMemberBadUrls);
  }
  p_.consensus.ProposeConfChange(ToConfChange(change), std::move(responder));
}

Sequence MembershipChanges::Remove(MemberChange change, Responder responder) {
  if (const Error refusal = MayRemove(change.id); refusal != Error::kOk) {
    co_return responder.Send(refusal);
  }
  // Removing the leader would leave the others without one until they notice. So a leader hands over
  // first, and a follower takes over itself. If that fails, the removal still goes on.
  if (change.id == p_.shared.leadership.leader() && p_.cluster.view()->Voters().size() > 1) {
    Step step;
    const MemberId successor = change.id == p_.self ? raft::kNoMember : p_.self;
    p_.consensus.TransferLeadership(successor, 2 * p_.options.election_timeout, step.responder());
    co_await step;
  }
  p_.consensus.ProposeConfChange(ToConfChange(change), std::move(responder));
}

// Only the leader knows how far a learner has come. The loop repeats when leadership moves to or
// from this member.
Sequence MembershipChanges::Promote(MemberChange change, Responder responder) {
  Step step;
  Reply reply;
  do {
    if (p_.shared.leadership.leads()) {
      PromoteAsLeader(change, step.responder());
      reply = co_await step;
      if (reply.error != Error::kLeaderChanged && reply.error != Error::kNotLeader) {
        CountPromotion(reply.error);
        co_return responder.Send(std::move(reply));
      }
    }
    LeaderCalls::Question question{{"POST", kPromotePath + std::to_string(change.id.value())},
                                   ReadPromoteAnswer};
    question.call.authorization = change.token;
    p_.leader_calls.Ask(std::move(question), step.responder());
    reply = co_await step;
  } while (reply.error == Error::kLeaderChanged);
  if (reply.error != Error::kOk) {
    co_return responder.Send(reply.error);
  }
  // The leader has done it. The barrier only makes our list of members show that.
  p_.consensus.ReadBarrier(step.responder());
  co_await step;
  responder.Send(CurrentReply(p_.shared, MembersResult{change.id, p_.cluster.view()}));
}

Sequence MembershipChanges::PromoteAsLeader(MemberChange change, Responder responder) {
  Step step;
  p_.consensus.ReadBarrier(step.responder());  // the learner's addition may not be applied yet
  Error error = (co_await step).error;
  if (error == Error::kOk) {
    p_.consensus.CheckLearner(change.id, step.responder());
    error = (co_await step).error;
  }
  if (error == Error::kOk && p_.options.strict_reconfig_check &&
      !p_.cluster.view()->ReadyToPromote(change.id)) {
    error = Error::kMemberNotEnoughStarted;
    LogRefusal("rejecting member promote request", p_.self, change.id, error);
  }
  if (error != Error::kOk) {
    co_return responder.Send(error);
  }
  p_.consensus.ProposeConfChange(ToConfChange(change), std::move(responder));
}

void MembershipChanges::CountPromotion(Error outcome) {
  if (outcome == Error::kOk) {
    return promoted_total_.Add();
  }
  p_.metrics
      .AddCounter("etcd_server_learner_promote_failures",
                  "The total number of failed learner promotions (likely learner not ready) while "
                  "this member is leader.",
                  {{"Reason", std::string(PromoteErrorText(outcome))}})
      .Add();
}

// ---- --strict-reconfig-check

// Voters, this member among them, that have been there for a while.
size_t MembershipChanges::HealthyVoters(const membership::View& cluster) const {
  const std::vector<MemberId> voters = cluster.Voters();
  const MonoTime since = p_.clock.Now() - kHealthyFor;
  return static_cast<size_t>(std::count_if(voters.begin(), voters.end(), [&](MemberId id) {
    return id == p_.self || (p_.peers != nullptr && p_.peers->ActiveSince(id) < since);
  }));
}

Error MembershipChanges::MayAdd(const MemberChange& change) const {
  if (p_.peers == nullptr) {
    MS_LOG(kWarn, "rejecting member add request; this member has no links to others");
    return Error::kUnhealthy;
  }
  const std::shared_ptr<const membership::View> cluster = p_.cluster.view();
  Error error = Error::kOk;
  if (!p_.options.strict_reconfig_check) {
    return error;
  }
  const size_t voters = cluster->Voters().size();
  if (!change.is_learner && !cluster->ReadyToAddVoter()) {
    error = Error::kMemberNotEnoughStarted;
  } else if (voters > 1 && HealthyVoters(*cluster) < Quorum(voters + 1)) {
    // The new one counts as down until it has shown itself.
    error = Error::kUnhealthy;
  }
  if (error != Error::kOk) {
    LogRefusal("rejecting member add request", p_.self, change.id, error);
  }
  return error;
}

Error MembershipChanges::MayRemove(MemberId id) const {
  const std::shared_ptr<const membership::View> cluster = p_.cluster.view();
  const membership::Member* member = cluster->Find(id);
  if (!p_.options.strict_reconfig_check || (member != nullptr && member->is_learner)) {
    return Error::kOk;
  }
  Error error = Error::kOk;
  if (!cluster->ReadyToRemoveVoter(id)) {
    error = Error::kMemberNotEnoughStarted;
  } else if (id == p_.self || (p_.peers != nullptr && p_.peers->ActiveSince(id) != kNever)) {
    // One that is down is no part of the quorum that works; this one may be.
    const size_t left = cluster->Voters().size() - 1;
    if (HealthyVoters(*cluster) - 1 < 1 + left / 2) {
      error = Error::kUnhealthy;
    }
  }
  if (error != Error::kOk) {
    LogRefusal("rejecting member remove request", p_.self, id, error);
  }
  return error;
}

// ---- leadership

void MembershipChanges::MoveLeader(MemberId target, Responder responder) {
  if (!p_.shared.leadership.leads()) {
    return responder.Send(Error::kNotLeader);
  }
  const std::shared_ptr<const membership::View> view = p_.cluster.view();
  const membership::Member* successor = view->Find(target);
  if (successor == nullptr || successor->is_learner) {
    return responder.Send(Error::kBadLeaderTransferee);
  }
  if (target == p_.self) {
    return responder.Send(Error::kOk);
  }
  p_.consensus.TransferLeadership(target, p_.options.request_timeout(), std::move(responder));
}

Sequence MembershipChanges::HandOver(absl::AnyInvocable<void(bool handed_over)> done) {
  const bool leads = p_.shared.leadership.leads();
  if (!leads || p_.cluster.view()->Voters().size() < 2) {
    MS_LOG(kInfo, leads ? "skipped leadership transfer for single voting member cluster"
                        : "skipped leadership transfer; local server is not leader")
        .Hex("local-member-id", p_.self.value())
        .Hex("current-leader-member-id", p_.shared.leadership.leader().value());
    co_return done(true);
  }
  Step step;
  p_.consensus.TransferLeadership(raft::kNoMember, 2 * p_.options.election_timeout,
                                  step.responder());
  const Error error = (co_await step).error;
  const bool handed_over = error == Error::kOk || error == Error::kNotLeader;
  if (!handed_over) {
    MS_LOG(kWarn, "leadership transfer failed").Hex("local-member-id", p_.self.value());
  }
  done(handed_over);
}

}  // namespace mainstay::server
