// What Lock and Election need to be clients of this very server. etcd runs them over its own client
// library, and that shows: an error keeps its text and loses its code.
//
// Threads  The call's loop; FindByCreation(): any.
// Sources  etcd: server/etcdserver/api/v3client/v3client.go.
#pragma once

#include <optional>
#include <string>
#include <utility>

#include "absl/functional/any_invocable.h"

#include "api/rpc/handler_util.h"
#include "base/common/buffer.h"
#include "base/common/error.h"
#include "base/common/status.h"
#include "proto/etcdserverpb/rpc.pb.h"
#include "store/mvcc/store.h"

namespace mainstay::rpc {

GrpcStatus InnerStatus(Error error);
inline void FinishInner(const CallPtr& call, Error error) {
  call->Finish(InnerStatus(error));
}

// The caller's identity. Nullopt if its token is invalid; the call has ended then.
std::optional<server::RequestInfo> InnerClient(const CallPtr& call);
// Whether it may read all keys with `prefix`, which ends with a slash.
Error CheckQueuePermission(const Call& call, const std::string& prefix);

// Lets the txn run only if `key` was created at `revision`; 0: if it is not there.
void RequireCreatedAt(const std::string& key, int64_t revision, etcdserverpb::TxnRequest* txn);

// Runs a write. `then` hears every outcome, refusals and what comes after the call's end included.
void ProposeInner(Loop& loop,
                  server::RequestInfo who,
                  server::RequestKind kind,
                  Buffer request,
                  Loop::ReplyFn then);
void ProposeTxn(Loop& loop,
                server::RequestInfo who,
                const etcdserverpb::TxnRequest& txn,
                Loop::ReplyFn then);

// Gets a linearizable view that includes `revision`, which may not be published yet. Errors end the
// call.
using ViewFn = absl::AnyInvocable<void(mvcc::ReadView)>;
void WithFreshView(const CallPtr& call, int64_t revision, ViewFn then);

// Of the keys with `prefix`, which ends with a slash: the record that was created first. Or, with
// `before`, the one created last of those older than that revision, without its value. Empty: none.
StatusOr<Buffer> FindByCreation(const mvcc::ReadView& view,
                                const std::string& prefix,
                                int64_t before = 0);

// As InPool().
template <class Work, class Then>
void InPoolInner(const CallPtr& call, Work work, Then then) {
  const bool taken = call->loop().RunInPool(
      std::move(work),
      [call, then = std::move(then)]() mutable {
        if (!call->ended()) {
          then();
        }
      },
      call);
  if (!taken) {
    FinishInner(call, Error::kTooManyRequests);
  }
}

}  // namespace mainstay::rpc
