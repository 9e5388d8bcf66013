// lease_router.h has the idea and the invariants.

#include "member/server/lease_router.h"

#include <optional>
#include <utility>

#include "base/common/failpoint.h"
#include "base/common/http_status.h"
#include "base/wire/parse.h"
#include "proto/leasepb/lease.pb.h"

namespace mainstay::member {
namespace {

// Builds the HTTP request with which a follower forwards a lease keep-alive to the leader. An etcd
// follower sends the same request. The status 404 is a final answer: the lease does not exist. Any
// other unusable response yields nullopt, so LeaderCalls tries again, possibly with a new leader.
LeaderCalls::Request RenewCall(const SharedState& shared, LeaseId id) {
  etcdserverpb::LeaseKeepAliveRequest request;
  request.set_id(id.value());
  const auto read = [&shared,
                     id](const transport::CallResponse& from_leader) -> std::optional<Reply> {
    if (from_leader.status == kHttpNotFound) {
      return CurrentReply(shared, LeaseRenewResult{0});
    }
    etcdserverpb::LeaseKeepAliveResponse response;
    if (from_leader.status != kHttpOk || !wire::Parse(from_leader.body, &response) ||
        response.id() != id.value()) {
      return std::nullopt;
    }
    return CurrentReply(shared, LeaseRenewResult{response.ttl()});
  };
  return {CallOf(transport::kLeaseRenewRoute, request.SerializeAsString()), read};
}

// Builds the HTTP request with which a follower forwards a time-to-live query to the leader. An
// etcd follower sends the same request.
LeaderCalls::Request TimeToLiveCall(const SharedState& shared, LeaseId id) {
  leasepb::LeaseInternalRequest request;
  request.mutable_leasetimetoliverequest()->set_id(id.value());
  const auto read = [&shared,
                     id](const transport::CallResponse& from_leader) -> std::optional<Reply> {
    if (from_leader.status == kHttpNotFound) {
      return CurrentReply(shared, LeaseTimeToLiveResult{});
    }
    leasepb::LeaseInternalResponse outer;
    if (from_leader.status != kHttpOk || !wire::Parse(from_leader.body, &outer) ||
        outer.leasetimetoliveresponse().id() != id.value()) {
      return std::nullopt;
    }
    const etcdserverpb::LeaseTimeToLiveResponse& r = outer.leasetimetoliveresponse();
    return CurrentReply(shared, LeaseTimeToLiveResult{r.ttl(), r.grantedttl()});
  };
  return {CallOf(transport::kLeaseTimeToLiveRoute, request.SerializeAsString()), read};
}

// A checkpoint is a remaining TTL in the Raft log, from which the next leader starts. A remaining
// TTL of 0 clears it.
Buffer ClearCheckpointRequest(LeaseId id) {
  etcdserverpb::LeaseCheckpointRequest request;
  request.add_checkpoints()->set_id(id.value());
  return wire::Serialize(request);
}

}  // namespace

void LeaseRouter::ReportMissing(ReplyBody body, Responder responder) {
  auto report = [this, result = std::move(body),
                 client = std::move(responder)](Reply&& passed) mutable {
    client.Send(passed.error == Error::kOk ? CurrentReply(c_.shared, std::move(result))
                                           : std::move(passed));
  };
  revocations_.Pass(Responder::Calling(std::move(report)));
}

bool LeaseRouter::ApplyLags() const {
  const uint64_t applied = c_.shared.applied_index.load(std::memory_order_acquire);
  return c_.shared.commit_index.load(std::memory_order_acquire) > applied;
}

// Returns true if this member must confirm with a quorum that it is still the leader before it
// responds to a lease request. For example, a leader whose process was paused may have been
// replaced. It could then renew a lease that the new leader has long since revoked. InDoubt() is
// true if the raft thread has recently stalled, or no quorum has responded for
// Leadership::kSilenceMax. ViewIsLinearizable() holds only for the sole voter, which nobody can
// replace.
bool LeaseRouter::MustConfirmLeadership() const {
  return c_.shared.leadership.InDoubt(c_.clock.Now()) && !c_.shared.ViewIsLinearizable();
}

// Returns true if this leader may have a revocation of the lease that it has not applied. Other
// unapplied entries do not matter, so a slow applier does not delay renewals.
bool LeaseRouter::MayBeRevoked(LeaseId id) const {
  const SharedState& shared = c_.shared;
  // Only the revocations that this member has appended as the leader are recorded. Until it has
  // applied an entry of its own term, an entry of an earlier leader may revoke any lease.
  return Term(shared.applied_term.load()) != shared.leadership.term() ||
         shared.revocations.AnyAfter(id, Index(shared.applied_index.load()));
}

// Renews the lease locally on the leader, or forwards the request to the leader. Each iteration of
// the loop either responds, or waits for one asynchronous operation and tries again.
//
// The revision for the response header is read before the renewal. A revision that is read afterward
// could already include the lease's revocation. The response would then report a live lease at a
// revision where its keys are deleted.
//
// The leader waits for one of three things:
// - An expired lease is about to be revoked. The request waits until the revocation is applied or
//   this member loses leadership, so that the client learns of the expiry only after the lease's
//   keys are deleted. The lessor limits the number of such waiters, which bounds their memory.
// - A renewal must clear the lease's checkpoint, or a new leader would expire the lease too early.
//   Lessor::Renew() asks for that step with a number. Passing it back as `cleared_round` tells the
//   lessor that the checkpoint is cleared.
// - Otherwise there is no reliable result yet. This member may no longer lead, or may have unapplied
//   entries, such as the one that grants this lease. A read barrier settles both.
//
// If a wait fails because this member is stopping, faulty or overloaded, the client gets that error.
// After any other failure, this leader has probably lost its quorum, and the request fails too. The
// exception is a client's request on a member that is now a follower, which forwards it.
Sequence LeaseRouter::Renew(LeaseId id, From from, Responder responder) {
  using enum lease::RenewResult::Outcome;
  const Leadership& leadership = c_.shared.leadership;
  Step step;
  bool waited = false;  // True after a successful wait, such as a read barrier.
  uint64_t cleared_round = 0;
  while (true) {
    const bool leads = leadership.leads();
    if (!leads && from == From::kClient) {
      // PartOf() ends the retries when the client has gone. They would extend a dead client's
      // lease.
      leader_calls_.SendCall(RenewCall(c_.shared, id), step.responder().PartOf(responder));
      Reply from_leader = co_await step;
      // kLeaderChanged means that this member has become the leader, and must renew by itself.
      if (from_leader.error != Error::kLeaderChanged || responder.abandoned()) {
        co_return responder.Send(std::move(from_leader));
      }
      // An earlier wait says nothing about the new term, which may also have a new checkpoint.
      waited = false;
      cleared_round = 0;
      continue;
    }
    Reply reply = CurrentReply(c_.shared);
    // The result can be trusted if this member still leads (I1), and no revocation is on its way
    // (I3). A successful wait settles both, so that the request does not wait again and again.
    const bool reliable = leads && (waited || !(MustConfirmLeadership() || MayBeRevoked(id)));
    // Renew even if the result is not reliable, so that the lease does not expire during the wait.
    lease::RenewResult result = lessor_.Renew(id, c_.clock.Now(), cleared_round);
    if (!reliable) {
      result.outcome = kNotPrimary;
    }
    // An unknown lease is reported as missing only if no unapplied entry can be its grant. A client
    // that got the grant from a faster member would otherwise give up a live lease.
    if (result.outcome == kNotFound && (waited || !ApplyLags())) {
      co_return ReportMissing(LeaseRenewResult{0}, std::move(responder));
    }
    if (result.outcome == kRenewed) {
      reply.body = LeaseRenewResult{result.granted_ttl_seconds};
      co_return responder.Send(std::move(reply));
    }
    // Another barrier would not help. A forwarding member retries with the current leader (I2).
    if (result.outcome == kNotPrimary && (waited || !leads)) {
      co_return responder.Send(Error::kNotPrimaryLessor);
    }
    if (result.outcome == kExpiredWaiting) {
      if (!lessor_.WaitSettled(id, [&step] { step.Complete({}); })) {
        co_return responder.Send(Error::kTooManyRequests);
      }
    } else if (result.outcome == kClearCheckpoint) {
      cleared_round = result.checkpoint_round;
      // Only in this term: what this lessor knows about the checkpoint is void under a new leader.
      consensus_.ProposeOwn(RequestKind::kLeaseCheckpoint, ClearCheckpointRequest(id),
                            leadership.term(), step.responder());
    } else {
      consensus_.ReadBarrier(step.responder());
    }
    const Error error = (co_await step).error;
    if (error == Error::kStopped || error == Error::kStoreFault ||
        error == Error::kTooManyRequests) {
      co_return responder.Send(error);
    }
    if (error != Error::kOk && (leadership.leads() || from == From::kMember)) {
      co_return responder.Send(Error::kNotPrimaryLessor);
    }
    waited = error == Error::kOk;
    // After a failure, the checkpoint may still be in force, and must not count as cleared.
    cleared_round = waited ? cleared_round : 0;
  }
}

Sequence LeaseRouter::TimeToLive(LeaseId id, From from, Responder responder) {
  Step step;
  while (!c_.shared.leadership.leads()) {
    // I2
    if (from == From::kMember) {
      co_return responder.Send(Error::kNotPrimaryLessor);
    }
    // A query extends no lease, so unlike a renewal, it may be retried after its client has gone.
    leader_calls_.SendCall(TimeToLiveCall(c_.shared, id), step.responder());
    Reply from_leader = co_await step;
    // kLeaderChanged means that this member has become the leader, and must answer by itself.
    if (from_leader.error != Error::kLeaderChanged) {
      co_return responder.Send(std::move(from_leader));
    }
  }
  // Wait if the lease may be granted or revoked by an unapplied entry, if this new leader has no
  // deadlines yet, or if it may have been deposed (I1).
  if (ApplyLags() || !lessor_.primary_term() || MustConfirmLeadership()) {
    consensus_.ReadBarrier(step.responder());
    const Error error = (co_await step).error;
    if (error != Error::kOk) {
      co_return responder.Send(error);
    }
  }
  Reply reply = CurrentReply(c_.shared);
  MS_FAILPOINT(beforeLookupWhenLeaseTimeToLive);
  bool primary = false;
  std::optional<lease::TimeToLive> found = lessor_.GetTimeToLive(id, c_.clock.Now(), &primary);
  // Fail if this member lost leadership in the meantime, because only the leader knows the
  // remaining TTL. The client has to retry, as with etcd.
  if (!c_.shared.leadership.leads() || (found && !primary)) {
    co_return responder.Send(Error::kLeaderChanged);
  }
  if (!found) {
    co_return ReportMissing(LeaseTimeToLiveResult{}, std::move(responder));
  }
  reply.body = LeaseTimeToLiveResult{found->remaining_ttl_seconds, found->granted_ttl_seconds};
  responder.Send(std::move(reply));
}

}  // namespace mainstay::member
