// Membership changes: which are let into the log, and how they get there (etcd:
// server/etcdserver/server.go).
#include <algorithm>
#include <utility>

#include "common/log.h"
#include "membership/member.h"
#include "raft/codec.h"
#include "server/member.h"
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

// ---- --strict-reconfig-check

// Voters, this member among them, that have been there for a while.
size_t Member::HealthyVoters(const membership::View& cluster) const {
  const std::vector<MemberId> voters = cluster.Voters();
  const MonoTime since = env_.clock.Now() - kHealthyFor;
  return static_cast<size_t>(std::count_if(voters.begin(), voters.end(), [&](MemberId id) {
    return id == boot_.self || (env_.peers != nullptr && env_.peers->ActiveSince(id) < since);
  }));
}

Error Member::MayAdd(const MemberChange& change) const {
  if (env_.peers == nullptr) {
    MS_LOG(kWarn, "rejecting member add request; this member has no links to others");
    return Error::kUnhealthy;
  }
  const std::shared_ptr<const membership::View> cluster = boot_.cluster->view();
  Error error = Error::kOk;
  if (!options_.strict_reconfig_check) {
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
    LogRefusal("rejecting member add request", boot_.self, change.id, error);
  }
  return error;
}

Error Member::MayRemove(MemberId id) const {
  const std::shared_ptr<const membership::View> cluster = boot_.cluster->view();
  const membership::Member* member = cluster->Find(id);
  if (!options_.strict_reconfig_check || (member != nullptr && member->is_learner)) {
    return Error::kOk;
  }
  Error error = Error::kOk;
  if (!cluster->ReadyToRemoveVoter(id)) {
    error = Error::kMemberNotEnoughStarted;
  } else if (id == boot_.self || (env_.peers != nullptr && env_.peers->ActiveSince(id) != kNever)) {
    // One that is down is no part of the quorum that works; this one may be.
    const size_t left = cluster->Voters().size() - 1;
    if (HealthyVoters(*cluster) - 1 < 1 + left / 2) {
      error = Error::kUnhealthy;
    }
  }
  if (error != Error::kOk) {
    LogRefusal("rejecting member remove request", boot_.self, id, error);
  }
  return error;
}

// ---- the changes

std::optional<Reply> Member::ChangeMembers(MemberChange change, ReplyTo reply_to) {
  using Kind = MemberChange::Kind;
  if (!shared_.accepting.load(std::memory_order_acquire)) {
    return NewReply(Error::kStopped);
  }
  Error error = Error::kOk;
  switch (change.kind) {
    case Kind::kAdd: {
      StatusOr<std::vector<std::string>> urls = membership::ParseUrls(change.peer_urls);
      if (!urls.ok()) {
        return NewReply(Error::kMemberBadUrls);
      }
      change.peer_urls = *std::move(urls);
      const auto now = std::chrono::duration_cast<std::chrono::seconds>(env_.clock.WallNow());
      change.id = membership::ComputeMemberId(change.peer_urls, "", now.count());
      error = MayAdd(change);
      break;
    }
    case Kind::kUpdate:
      // In the order given, as etcd; but checked, since no member could be reached by the others.
      if (change.peer_urls.empty() ||
          !std::all_of(change.peer_urls.begin(), change.peer_urls.end(),
                       [](const std::string& url) { return membership::CheckUrl(url).ok(); })) {
        error = Error::kMemberBadUrls;
      }
      break;
    case Kind::kRemove:
      error = MayRemove(change.id);
      break;
    case Kind::kPromote:
      return Promote(std::move(change), reply_to);
  }
  if (error != Error::kOk) {
    return NewReply(error);
  }
  if (change.kind == Kind::kRemove && change.id == MemberId(shared_.leader.load()) &&
      boot_.cluster->view()->Voters().size() > 1) {
    return MoveThenRemove(std::move(change), reply_to);
  }
  return ProposeChange(change, reply_to);
}

std::optional<Reply> Member::ProposeChange(const MemberChange& change, ReplyTo reply_to) {
  raft::ConfChange conf = ToConfChange(change);
  PendingProposal proposal;
  proposal.type = raft::EntryType::kConfChange;
  proposal.waiter.id = conf.id = ids_.Next();
  proposal.waiter.started = env_.clock.Now();
  proposal.waiter.deadline = proposal.waiter.started + kMemberChangeTimeMax;
  proposal.waiter.reply_to = reply_to;
  proposal.data = raft::EncodeConfChange(conf);
  return driver_.Propose({&proposal, 1}) == 1 ? std::nullopt
                                              : std::optional(NewReply(Error::kTooManyRequests));
}

// A leader that removes itself leaves the others without one until they notice. So it hands over
// first, to the fittest; and a follower that is asked to remove the leader takes over itself. If
// that fails, the removal goes on all the same.
std::optional<Reply> Member::MoveThenRemove(MemberChange change, ReplyTo reply_to) {
  const ReplyTo moved = deferred_.Add([this, change, reply_to](const Reply& reply) {
    std::optional<Reply> refused = reply.error == Error::kStopped
                                       ? std::optional(NewReply(reply.error))
                                       : ProposeChange(change, reply_to);
    if (refused) {
      Answer(reply_to, *std::move(refused));
    }
  });
  const MemberId to = change.id == boot_.self ? raft::kNoMember : boot_.self;
  const MonoTime deadline = env_.clock.Now() + 2 * options_.election_timeout;
  if (moved.sink == nullptr || !driver_.Transfer({to, moved, deadline})) {
    deferred_.Forget(moved);
    return NewReply(Error::kTooManyRequests);
  }
  return std::nullopt;
}

// ---- promotion: only the leader knows how far a learner is

std::optional<Reply> Member::Promote(MemberChange change, ReplyTo asked) {
  if (!shared_.is_leader.load()) {
    return AskLeaderToPromote(change, asked);
  }
  const ReplyTo reply_to = deferred_.Add([this, asked](const Reply& reply) {
    metrics_.CountPromotion(PromoteErrorText(reply.error));
    Reply passed_on = NewReply(reply.error);
    if (const auto* members = std::get_if<MembersResult>(&reply.body)) {
      passed_on.body = *members;
    }
    Answer(asked, std::move(passed_on));
  });
  if (reply_to.sink == nullptr) {
    return NewReply(Error::kTooManyRequests);
  }
  // What is committed may be the addition of this very learner.
  const auto then = [this, change, reply_to](Error error) -> std::optional<Reply> {
    if (error == Error::kLeaderChanged) {
      return AskLeaderToPromote(change, reply_to);
    }
    if (error != Error::kOk) {
      return NewReply(error);
    }
    const ReplyTo checked = deferred_.Add([this, change, reply_to](const Reply& reply) {
      if (std::optional<Reply> answer = PromoteChecked(change, reply.error, reply_to)) {
        Answer(reply_to, *std::move(answer));
      }
    });
    if (checked.sink == nullptr || !driver_.CheckLearner({change.id, checked})) {
      deferred_.Forget(checked);
      return NewReply(Error::kTooManyRequests);
    }
    return std::nullopt;
  };
  std::optional<Reply> refused = AfterBarrier(reply_to, then);
  if (refused) {
    deferred_.Forget(reply_to);
  }
  return refused;
}

std::optional<Reply> Member::PromoteChecked(const MemberChange& change,
                                            Error checked,
                                            ReplyTo reply_to) {
  if (checked == Error::kNotLeader) {
    return AskLeaderToPromote(change, reply_to);
  }
  if (checked != Error::kOk) {
    return NewReply(checked);
  }
  if (options_.strict_reconfig_check && !boot_.cluster->view()->ReadyToPromote(change.id)) {
    LogRefusal("rejecting member promote request", boot_.self, change.id,
               Error::kMemberNotEnoughStarted);
    return NewReply(Error::kMemberNotEnoughStarted);
  }
  return ProposeChange(change, reply_to);
}

std::optional<Reply> Member::AskLeaderToPromote(const MemberChange& change, ReplyTo reply_to) {
  // The leader's answer says that it is done; this member answers from its own state, once that
  // shows it.
  const ReplyTo promoted = deferred_.Add([this, change, reply_to](const Reply& reply) {
    std::optional<Reply> answer = NewReply(reply.error);
    if (reply.error == Error::kOk) {
      answer = AfterBarrier(reply_to, [this, change](Error) {
        Reply members = NewReply();
        members.body = MembersResult{change.id, boot_.cluster->view()};
        return std::optional(std::move(members));
      });
    }
    if (answer) {
      Answer(reply_to, *std::move(answer));
    }
  });
  if (promoted.sink == nullptr) {
    return NewReply(Error::kTooManyRequests);
  }
  LeaderCalls::Question question;
  question.call = {"POST", kPromotePath + std::to_string(change.id.value())};
  question.call.authorization = change.token;
  question.read = ReadPromoteAnswer;
  question.here = [this, change, promoted] {
    if (std::optional<Reply> answer = Promote(change, promoted)) {
      Answer(promoted, *std::move(answer));
    }
  };
  question.reply_to = promoted;
  std::optional<Reply> refused = AskLeader(std::move(question));
  if (refused) {
    deferred_.Forget(promoted);
  }
  return refused;
}

// ---- this member's own end

void Member::OnOwnRemoval() {
  // It goes on for a moment: others may still need to hear from it that this is committed, and it
  // may have to hear so itself, if the removal was asked of it.
  int64_t never = 0;
  const auto now = env_.clock.Now().count();
  if (shared_.removed_at_ns.compare_exchange_strong(never, now)) {
    MS_LOG(kWarn, "this member was removed from the cluster; it ends in a moment")
        .Hex("local-member-id", boot_.self.value());
  }
}

}  // namespace mainstay::server
