// Small things that every service does: headers, errors, who asks.
//
// Threads  The call's loop.
#pragma once

#include <optional>
#include <span>
#include <utility>
#include <vector>

#include "api/rpc/call.h"
#include "api/rpc/encode.h"
#include "api/rpc/errors.h"
#include "api/rpc/loop.h"
#include "api/rpc/services.h"
#include "base/common/error.h"
#include "base/common/log.h"
#include "base/common/status.h"

namespace mainstay::rpc {

inline server::Server& ServerOf(const Call& call) {
  return const_cast<Call&>(call).loop().services().server();
}

// This member's header with the given revision; term of the last applied entry.
Header MakeHeader(const Call& call, int64_t revision);
// With the term at which the answer was made.
Header MakeHeader(const Call& call, const server::Reply& reply);
// With the store's revision now.
Header MakeCurrentHeader(const Call& call);

inline void FinishError(const CallPtr& call, Error error) {
  call->Finish(ToStatus(error));
}
// Ends the call with the reply's error, and with its ErrorDetail if it has one.
void FinishError(const CallPtr& call, const server::Reply& reply);
// Ends a call whose request does not decode. That is our bug: Call::Incoming() has checked it.
void FinishMalformed(const CallPtr& call);
// The store or a file failed in a way that no client caused; the log says what. Only a used-up
// budget (ResourceExhausted) reaches the client with its own text.
void FinishInternalError(const CallPtr& call, const Status& status);
// Ends a call whose slow read keeps too much alive, logs `reason`, and counts the call.
void FinishSlowReader(Call& call, Error error, std::string_view reason);
// Ends a call whose read from a held view has failed. If the store has revoked the view, the client
// gets `if_revoked`. Any other status is treated as by FinishInternalError().
void FinishFailedRead(const CallPtr& call, const Status& status, Error if_revoked);

// As the client sent it.
std::optional<std::string_view> TokenOf(const Call& call);
// The client by its token or certificate. kInvalidAuthToken: by neither, though it has a token.
ErrorOr<server::RequestInfo> IdentifyCaller(const Call& call);

// What keeps the client from it; kOk: nothing. Costs nothing while authentication is off.
Error CheckPermission(const Call& call, std::span<const server::Operation> operations);
// False if the caller lacks permission; the call has ended then.
bool Permitted(const CallPtr& call, std::span<const server::Operation> operations);
bool Permitted(const CallPtr& call, server::Access access);
// For what `request` reads. Of a view that was taken before: what was allowed to be read then, or
// is allowed now, is all that the client sees.
template <class Request>
bool MayDo(const CallPtr& call, const Request& request) {
  if (!ServerOf(*call).authorizer().enabled()) {
    return true;
  }
  std::vector<server::Operation> operations;
  server::Flatten(request, &operations);
  return Permitted(call, operations);
}

// Tells the trace where a write spent its time.
void TraceWrite(CallTrace& trace, const server::WriteTimes& times);

// Sends an error to the client, and gives any other reply to `then` unless the call has ended.
template <class Then>
Loop::ReplyFn OnSuccess(const CallPtr& call, Then then) {
  return [call, then = std::move(then)](server::Reply&& reply) mutable {
    TraceWrite(call->trace(), reply.times);
    const Call::Work work(*call);
    if (reply.error != Error::kOk) {
      FinishError(call, reply);
    } else if (!call->ended()) {
      then(call, std::move(reply));
    }
  };
}
template <class Then>
server::Responder RespondTo(const CallPtr& call, Then then) {
  return call->loop().Await(OnSuccess(call, std::move(then)));
}

// Queues a write. `then` is as for OnSuccess().
template <class Then>
void ProposeFor(const CallPtr& call, server::RequestKind kind, Buffer request, Then then) {
  ErrorOr<server::RequestInfo> who = IdentifyCaller(*call);
  if (!who.ok()) {
    return FinishError(call, who.error());
  }
  server::Proposal proposal;
  proposal.kind = kind;
  proposal.request = std::move(request);
  proposal.info = *std::move(who);
  call->trace().waits_for = CallPhase::kLogSync;
  call->loop().Propose(std::move(proposal), OnSuccess(call, std::move(then)));
}

// Waits until a view of this member is linearizable; errors go to the client. Runs `then` at once
// where no wait is needed.
template <class Then>
void AfterBarrier(const CallPtr& call, Then then) {
  server::Server& server = ServerOf(*call);
  if (server.ReadBarrierInline()) {
    then();
    return;
  }
  call->trace().waits_for = CallPhase::kReadIndex;
  server.ReadBarrier(RespondTo(
      call, [then = std::move(then)](const CallPtr&, server::Reply&&) mutable { then(); }));
}

// Runs `work` on the pool and `then` on the loop; a full pool is the client's kTooManyRequests.
template <class Work, class Then>
void InPool(const CallPtr& call, Work work, Then then) {
  const bool taken = call->loop().RunInPool(
      std::move(work),
      [call, then = std::move(then)]() mutable {
        if (!call->ended()) {
          then();
        }
      },
      call);
  if (!taken) {
    FinishError(call, Error::kTooManyRequests);
  }
}

}  // namespace mainstay::rpc
