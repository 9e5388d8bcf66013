// Lease calls that do not go through the log. The primary answers them: the leader, which may be
// another member.
#include <utility>

#include "common/http_status.h"
#include "proto/leasepb/lease.pb.h"
#include "server/member.h"
#include "wire/parse.h"

namespace mainstay::server {
namespace {

// Messages of etcdserverpb and leasepb, as etcd's members send them to each other.
std::string KeepAliveRequest(LeaseId id) {
  etcdserverpb::LeaseKeepAliveRequest request;
  request.set_id(id.value());
  return request.SerializeAsString();
}

std::string InternalTimeToLiveRequest(LeaseId id, bool keys) {
  leasepb::LeaseInternalRequest request;
  request.mutable_leasetimetoliverequest()->set_id(id.value());
  request.mutable_leasetimetoliverequest()->set_keys(keys);
  return request.SerializeAsString();
}

// The raft thread is late by more ticks than this: who leads may have changed (operations 4.2).
constexpr int kLeaderTicksLateMax = 3;

constexpr char kLeaseCallType[] = "application/protobuf";

std::optional<LeaseRenewResult> ReadKeepAlive(const transport::CallAnswer& answer, LeaseId id) {
  if (answer.status == kHttpNotFound) {
    return LeaseRenewResult{0};
  }
  etcdserverpb::LeaseKeepAliveResponse response;
  if (answer.status != kHttpOk || !wire::Parse(answer.body, &response) ||
      response.id() != id.value()) {
    return std::nullopt;
  }
  return LeaseRenewResult{response.ttl()};
}

std::optional<LeaseTimeToLiveResult> ReadTimeToLive(const transport::CallAnswer& answer,
                                                    LeaseId id) {
  if (answer.status == kHttpNotFound) {
    return LeaseTimeToLiveResult{};
  }
  leasepb::LeaseInternalResponse outer;
  if (answer.status != kHttpOk || !wire::Parse(answer.body, &outer) ||
      outer.leasetimetoliveresponse().id() != id.value()) {
    return std::nullopt;
  }
  const etcdserverpb::LeaseTimeToLiveResponse& response = outer.leasetimetoliveresponse();
  return LeaseTimeToLiveResult{
      response.ttl(), response.grantedttl(), {response.keys().begin(), response.keys().end()}};
}

}  // namespace

bool Member::ApplyLags() const {
  const uint64_t applied = shared_.applied_index.load(std::memory_order_acquire);
  return shared_.commit_index.load(std::memory_order_acquire) > applied;
}

// A member that was stopped for a while and goes on still takes itself for the leader, with leases
// that its successor may have ended long ago: until it would have noticed it has to ask.
bool Member::MustConfirmLeadership() const {
  const int64_t now = env_.clock.Now().count();
  const std::chrono::nanoseconds tick_age(now - shared_.last_tick_ns.load());
  const bool doubt = now < shared_.leadership_unconfirmed_until_ns.load() ||
                     tick_age > kLeaderTicksLateMax * options_.heartbeat;
  return doubt && !ReadBarrierInline();
}

// Asks again once everything committed so far is applied here; the error says why that is not
// known.
std::optional<Reply> Member::AfterBarrier(ReplyTo reply_to,
                                          absl::AnyInvocable<std::optional<Reply>(Error)> then) {
  const ReplyTo barrier =
      deferred_.Add([reply_to, then = std::move(then)](const Reply& reply) mutable {
        if (std::optional<Reply> answer = then(reply.error)) {
          Answer(reply_to, *std::move(answer));
        }
      });
  if (barrier.sink == nullptr) {
    return NewReply(Error::kTooManyRequests);
  }
  if (const Error error = ReadBarrier(barrier, MonoTime{0}); error != Error::kOk) {
    deferred_.Forget(barrier);
    return NewReply(error);
  }
  return std::nullopt;
}

// ---- renewals

std::optional<Reply> Member::LeaseRenew(LeaseId id, ReplyTo reply_to) {
  return TryRenew({id, reply_to});
}

std::optional<Reply> Member::TryRenew(RenewAsk ask) {
  using enum lease::RenewResult::Outcome;
  const bool leads = shared_.is_leader.load();
  if (!leads && !ask.from_member) {
    return AskLeaderToRenew(ask);
  }
  if (leads && !ask.waited && MustConfirmLeadership()) {
    return RenewAfterBarrier(ask);
  }
  // Taken first: a success then never carries a revision at or behind the lease's end.
  Reply reply = NewReply();
  const lease::RenewResult result =
      boot_.lessor->Renew(ask.id, env_.clock.Now(), ask.cleared_round);
  switch (result.outcome) {
    case kRenewed:
      reply.body = LeaseRenewResult{result.granted_ttl_seconds};
      return reply;
    case kNotFound:
      if (!ask.waited && ApplyLags()) {
        return RenewAfterBarrier(ask);
      }
      reply.body = LeaseRenewResult{0};
      return reply;
    case kExpiredWaiting: {
      // Its revocation is in the log or on the way there: the end of it, or of our leadership,
      // decides.
      const bool kept = boot_.lessor->WaitSettled(ask.id, [this, ask]() mutable {
        ask.waited = true;
        if (std::optional<Reply> answer = TryRenew(ask)) {
          Answer(ask.reply_to, *std::move(answer));
        }
      });
      if (!kept) {
        return NewReply(Error::kTooManyRequests);
      }
      return std::nullopt;
    }
    case kClearCheckpoint:
      ask.cleared_round = result.checkpoint_round;
      return RenewAfterClearingCheckpoint(ask);
    case kNotPrimary:
      break;
  }
  if (ask.waited || !leads) {
    return NewReply(Error::kNotPrimaryLessor);
  }
  // Elected, but the first entry of the term is not applied yet.
  return RenewAfterBarrier(ask);
}

std::optional<Reply> Member::RenewAfterBarrier(RenewAsk ask) {
  return AfterBarrier(ask.reply_to, [this, ask](Error error) { return ResumeRenew(ask, error); });
}

std::optional<Reply> Member::RenewAfterClearingCheckpoint(RenewAsk ask) {
  const ReplyTo cleared = deferred_.Add([this, ask](const Reply& reply) {
    if (std::optional<Reply> answer = ResumeRenew(ask, reply.error)) {
      Answer(ask.reply_to, *std::move(answer));
    }
  });
  if (cleared.sink == nullptr) {
    return NewReply(Error::kTooManyRequests);
  }
  etcdserverpb::LeaseCheckpointRequest request;
  request.add_checkpoints()->set_id(ask.id.value());
  Proposal proposal;
  proposal.kind = RequestKind::kLeaseCheckpoint;
  proposal.request = wire::Serialize(request);
  proposal.reply_to = cleared;
  const Error error = proposer_.ProposeOwn(std::move(proposal), Term(shared_.term.load()));
  if (error != Error::kOk) {
    deferred_.Forget(cleared);
    return NewReply(error);
  }
  return std::nullopt;
}

// Continues a renewal that waited for a quorum. Without one, only the next leader can renew.
std::optional<Reply> Member::ResumeRenew(RenewAsk ask, Error error) {
  if (error != Error::kOk) {
    if (shared_.is_leader.load() || ask.from_member) {
      return NewReply(Error::kNotPrimaryLessor);
    }
    ask.cleared_round = 0;
  }
  ask.waited = true;
  return TryRenew(ask);
}

std::optional<Reply> Member::AskLeaderToRenew(RenewAsk ask) {
  ask.waited = false;
  LeaderCalls::Question question;
  question.call = {"POST", "/leases", kLeaseCallType, KeepAliveRequest(ask.id)};
  question.read = [this, id = ask.id](const transport::CallAnswer& answer) {
    const std::optional<LeaseRenewResult> result = ReadKeepAlive(answer, id);
    std::optional<Reply> reply;
    if (result) {
      reply = NewReply();
      reply->body = *result;
    }
    return reply;
  };
  question.here = [this, ask] {
    if (std::optional<Reply> answer = TryRenew(ask)) {
      Answer(ask.reply_to, *std::move(answer));
    }
  };
  question.reply_to = ask.reply_to;
  return AskLeader(std::move(question));
}

std::optional<Reply> Member::AskLeader(LeaderCalls::Question question) {
  if (env_.peers == nullptr) {
    return NewReply(Error::kNoLeader);
  }
  return leader_calls_.Ask(std::move(question)) ? std::nullopt
                                                : std::optional(NewReply(Error::kTooManyRequests));
}

// ---- times to live

std::optional<Reply> Member::LeaseTimeToLive(LeaseId id, bool keys, ReplyTo reply_to) {
  return TryTimeToLive({id, reply_to, keys});
}

std::optional<Reply> Member::TryTimeToLive(TimeToLiveAsk ask) {
  const bool leads = shared_.is_leader.load();
  if (!leads) {
    // An answer in the making when leadership went is the client's to ask for again, as in etcd.
    return ask.waited        ? std::optional(NewReply(Error::kLeaderChanged))
           : ask.from_member ? std::optional(NewReply(Error::kNotPrimaryLessor))
                             : AskLeaderForTimeToLive(ask);
  }
  if (!ask.waited && (ApplyLags() || !boot_.lessor->primary_term() || MustConfirmLeadership())) {
    ask.waited = true;
    return AfterBarrier(ask.reply_to, [this, ask](Error error) {
      return error == Error::kOk ? TryTimeToLive(ask) : std::optional(NewReply(error));
    });
  }
  Reply reply = NewReply();
  bool primary = false;
  std::optional<lease::TimeToLive> found =
      boot_.lessor->GetTimeToLive(ask.id, ask.keys, env_.clock.Now(), &primary);
  if (found && !primary) {
    return NewReply(Error::kLeaderChanged);
  }
  LeaseTimeToLiveResult result;
  if (found) {
    result.ttl_s = found->remaining_ttl_seconds;
    result.granted_ttl_s = found->granted_ttl_seconds;
    result.keys = std::move(found->keys);
  }
  reply.body = std::move(result);
  return reply;
}

std::optional<Reply> Member::AskLeaderForTimeToLive(const TimeToLiveAsk& ask) {
  LeaderCalls::Question question;
  question.call = {"POST", "/leases/internal", kLeaseCallType,
                   InternalTimeToLiveRequest(ask.id, ask.keys)};
  question.read = [this, id = ask.id](const transport::CallAnswer& answer) {
    std::optional<LeaseTimeToLiveResult> result = ReadTimeToLive(answer, id);
    std::optional<Reply> reply;
    if (result) {
      reply = NewReply();
      reply->body = *std::move(result);
    }
    return reply;
  };
  question.here = [this, ask] {
    if (std::optional<Reply> answer = TryTimeToLive(ask)) {
      Answer(ask.reply_to, *std::move(answer));
    }
  };
  question.reply_to = ask.reply_to;
  return AskLeader(std::move(question));
}

}  // namespace mainstay::server
