// Helpers that all service handlers share. They build response headers, end calls with errors,
// check permissions, and wait for proposals, read barriers and the worker pool.
//
// Threads     All functions must be called on the call's event loop.
#pragma once

#include <optional>
#include <span>
#include <utility>
#include <vector>

#include "api/rpc/call.h"
#include "api/rpc/errors.h"
#include "api/rpc/loop.h"
#include "api/rpc/services.h"
#include "base/common/error.h"
#include "base/common/log.h"
#include "base/common/response_header.h"
#include "base/common/status.h"

namespace mainstay::api {

inline member::Server& ServerOf(const Call& call) {
  return const_cast<Call&>(call).loop().services().server();
}

// Returns a response header with `revision` and the term of this member's last applied entry.
ResponseHeader MakeHeader(const Call& call, int64_t revision);
// Returns a response header with the revision and the term of `reply`.
ResponseHeader MakeHeader(const Call& call, const member::Reply& reply);
// Returns a response header with the store's current revision.
ResponseHeader MakeCurrentHeader(const Call& call);

inline void FinishError(const CallPtr& call, Error error) {
  call->Finish(ToStatus(error));
}
// Ends the call with the reply's error, and with its ErrorDetail if it has one.
void FinishError(const CallPtr& call, const member::Reply& reply);
// Ends a call whose request cannot be decoded. This indicates a bug in the server, because
// Call::Incoming() has already validated the request.
void FinishMalformed(const CallPtr& call);
// Ends a call after the store or a file has failed with `status`. Normally this logs `status` and
// sends the client a generic error. A ResourceExhausted status is instead sent to the client
// unchanged, and is not logged.
void FinishInternalError(const CallPtr& call, const Status& status);
// Ends the call with `error` because its client reads the response too slowly. An unfinished
// response keeps the store from freeing the revision that it reads. Logs `reason` and increments
// mainstay_readers_ended_total.
void FinishSlowReader(Call& call, Error error, std::string_view reason);
// Ends a call whose read from the store has failed with `status`. Aborted means that the store
// canceled the read, for example because it delayed a compaction for too long. The client then
// receives the error `if_revoked`. Any other status is passed to FinishInternalError().
void FinishFailedRead(const CallPtr& call, const Status& status, Error if_revoked);

// Returns the auth token from the "token" or "authorization" metadata, or nullopt if the client
// sent none.
std::optional<std::string_view> TokenOf(const Call& call);
// Returns the user name in the client's certificate, or nullopt if no certificate identifies the
// client.
std::optional<std::string_view> CertificateUser(const Call& call);
// Identifies the client by its token or its certificate. Returns kInvalidAuthToken if the client
// sent a token that is not valid.
ErrorOr<member::RequestInfo> IdentifyCaller(const Call& call);

// Returns kOk if the client may perform all `operations`, and otherwise the error to report. Always
// returns kOk while authentication is disabled.
Error CheckPermission(const Call& call, std::span<const member::Operation> operations);
// Returns true if the client has the permission. Otherwise ends the call with an error and returns
// false.
bool Permitted(const CallPtr& call, std::span<const member::Operation> operations);
bool Permitted(const CallPtr& call, member::Access access);
// Like Permitted(), for the rule MethodRules::who of the call's method.
inline bool MayCallMethod(const CallPtr& call) {
  const Who who = call->method().who;
  return who == Who::kHandlerDecides || who == Who::kAnybody ||
         Permitted(call,
                   who == Who::kAnyUser ? member::Access::kAuthenticated : member::Access::kAdmin);
}
// Like Permitted(), for the keys that `request` reads. The caller must take its read view of the
// store first and check the permission afterwards. In the opposite order, the view could contain
// data that was written after the client's permission was revoked.
template <class Request>
bool MayDo(const CallPtr& call, const Request& request) {
  if (!ServerOf(*call).authorizer().enabled()) {
    return true;
  }
  std::vector<member::Operation> operations;
  member::Flatten(request, &operations);
  return Permitted(call, operations);
}

// Records that the call's client has granted or renewed the lease `id`, for Admin.LeaseHolders.
inline void NoteLeaseUse(Call& call, LeaseId id) {
  call.loop().services().clients().NoteLeaseUse(id, call.client().id(), call.trace().subject,
                                                ServerOf(call).lessor());
}

// Adds the time that a write spent in each phase (queues, WAL sync, apply) to `trace`.
void TraceWrite(CallTrace& trace, const member::WriteTimes& times);

// If `reply` is an error, ends the call with that error. Otherwise invokes `then(call, reply)`,
// unless the call has already ended.
template <class Then>
void HandleReply(const CallPtr& call, member::Reply&& reply, Then&& then) {
  TraceWrite(call->trace(), reply.times);
  const Call::Work work(*call);
  if (call->ended()) {
    for (const auto& observer : call->observers()) {
      observer->OnLateReply(reply);
    }
  } else if (reply.error != Error::kOk) {
    FinishError(call, reply);
  } else {
    call->loop().stalls().Track(*call, call->method().stream_awaits);
    then(call, std::move(reply));
  }
}
// Returns a reply callback that calls HandleReply().
template <class Then>
Loop::ReplyFn OnSuccess(const CallPtr& call, Then then) {
  return [call, then = std::move(then)](member::Reply&& reply) mutable {
    HandleReply(call, std::move(reply), then);
  };
}
// Like OnSuccess(), but wraps the callback in a Responder, the object through which a method of
// member::Server sends its reply to this event loop.
template <class Then>
member::Responder RespondTo(const CallPtr& call, Then then) {
  return call->loop().Await(OnSuccess(call, std::move(then)), call.get());
}

// Proposes `request` to Raft on behalf of the call's client. When the entry has been applied,
// invokes `then(call, reply)`. An error ends the call instead. See Proposal for the last two
// parameters.
template <class Then>
void ProposeFor(const CallPtr& call,
                member::RequestKind kind,
                Buffer request,
                Then then,
                int64_t work_bytes = 0,
                int64_t growth_bytes_max = 0) {
  ErrorOr<member::RequestInfo> who = IdentifyCaller(*call);
  if (!who.ok()) {
    return FinishError(call, who.error());
  }
  if (!call->loop().stalls().Admit(*call, Awaits::kWrite)) {
    return;
  }
  member::Proposal proposal;
  proposal.kind = kind;
  proposal.request = std::move(request);
  proposal.info = *std::move(who);
  proposal.work_bytes = work_bytes;
  proposal.growth_bytes_max = growth_bytes_max;
  call->trace().waits_for = CallPhase::kLogSync;
  call->loop().Propose(std::move(proposal), OnSuccess(call, std::move(then)), call.get());
}

// Requests a read barrier for AfterBarrier(), and repeats that while the call waits for a leader.
template <class Then>
void RequestBarrier(const CallPtr& call, Then then) {
  auto on_reply = [call, next = std::move(then)](member::Reply&& reply) mutable {
    if (reply.error == Error::kNoLeader && call->loop().stalls().WaitsForLeader(*call)) {
      return RequestBarrier(call, std::move(next));
    }
    HandleReply(call, std::move(reply), [&next](const CallPtr&, member::Reply&&) { next(); });
  };
  ServerOf(*call).ReadBarrier(call->loop().Await(std::move(on_reply), call.get()));
}

// Waits for a read barrier (Raft's ReadIndex) and then runs `then`, so that a read in `then` is
// linearizable. If no wait is needed, `then` runs immediately. If the barrier fails, the call ends
// with the barrier's error.
template <class Then>
void AfterBarrier(const CallPtr& call, Then then) {
  member::Server& server = ServerOf(*call);
  if (server.ReadBarrierInline()) {
    then();
    return;
  }
  if (call->loop().stalls().Admit(*call, Awaits::kBarrier)) {
    call->trace().waits_for = CallPhase::kReadIndex;
    RequestBarrier(call, std::move(then));
  }
}

// Runs `then` once a list of leases that was made before this call may be sent (see
// Server::AwaitRevocations()). An error ends the call instead.
template <class Then>
void AfterRevocations(const CallPtr& call, Then then) {
  call->loop().stalls().Track(*call, Awaits::kDisk);
  auto on_reply = [next = std::move(then)](const CallPtr&, member::Reply&&) mutable { next(); };
  ServerOf(*call).AwaitRevocations(RespondTo(call, std::move(on_reply)));
}

// A read that visits more than this many bytes of stored data waits in Services::long_reads().
inline constexpr int64_t kShortReadBytesMax = 1 << 20;

// Runs `work` on the worker pool, and then runs `then` on the event loop. Neither starts after the call
// has ended. If the pool is full, the call ends with kTooManyRequests. `visited_bytes` is the size of the
// stored data that `work` sorts, compares or lists.
template <class Work, class Then>
void InPool(const CallPtr& call, Work work, Then then, int64_t visited_bytes = 0) {
  if (!call->loop().stalls().Admit(*call, Awaits::kDisk)) {
    return;
  }
  auto next = [call, then = std::move(then)]() mutable {
    if (!call->ended()) {
      call->loop().stalls().Track(*call, Awaits::kNothing);
      then();
    }
  };
  if (visited_bytes > kShortReadBytesMax) {
    call->loop().services().long_reads().RunInPool(call, std::move(work), std::move(next));
  } else if (!call->loop().RunInPool(std::move(work), std::move(next), call)) {
    FinishError(call, Error::kTooManyRequests);
  }
}

}  // namespace mainstay::api
