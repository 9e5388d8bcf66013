// Helpers with which the Lock and Election services read and write keys on behalf of their callers.
// etcd implements these services with an in-process client, which keeps the message of an error but
// turns its code into Unknown. The functions with "Inner" in their names reproduce that behavior.
//
// Threads     FindByCreation() can run on any thread. All other functions run on the call's event
//             loop.
// Sources     etcd: server/etcdserver/api/v3client/v3client.go.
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

namespace mainstay::api {

// Returns the gRPC status that the Lock and Election services report for `error`. As in etcd, they
// keep the error's message, but report most errors with the code Unknown.
GrpcStatus InnerStatus(Error error);
inline void FinishInner(const CallPtr& call, Error error) {
  call->Finish(InnerStatus(error));
}

// Returns the caller's identity. If its token is invalid, ends the call and returns nullopt.
std::optional<member::RequestInfo> InnerClient(const CallPtr& call);
// Returns kOk if the caller may read all keys under `prefix`, which must end with a slash.
Error CheckQueuePermission(const Call& call, const std::string& prefix);

// Adds a comparison to `txn` that requires `key` to have the create revision `revision`. A revision
// of 0 requires that the key does not exist.
void RequireCreatedAt(const std::string& key, int64_t revision, etcdserverpb::TxnRequest* txn);

// Proposes a write to Raft on behalf of the client that `who` identifies. The callback `then`
// always receives the outcome, even after an error or after the client's call has ended. See
// Loop::Await() for `call`.
void ProposeInner(Loop& loop,
                  const Call* call,
                  member::RequestInfo who,
                  member::RequestKind kind,
                  Buffer request,
                  Loop::ReplyFn then);
// Validates `txn` and proposes it like ProposeInner().
void ProposeTxn(Loop& loop,
                const Call* call,
                member::RequestInfo who,
                const etcdserverpb::TxnRequest& txn,
                Loop::ReplyFn then);

// Calls `then` with a linearizable read view of the store at `revision` or later, waiting for this
// member to catch up if necessary. If the wait (ReadIndex) fails, the call ends with the error.
// REQUIRES: `revision` is already committed.
using ViewFn = absl::AnyInvocable<void(mvcc::ReadView)>;
void WithFreshView(const CallPtr& call, int64_t revision, ViewFn then);

// Finds a key in the queue of a lock or election, and returns the encoded key-value. The queue
// consists of the keys under `prefix`, which must end with a slash.
//   - If `before` is 0, finds the key with the lowest create revision.
//   - Otherwise finds the key with the highest create revision below `before`, and omits its value.
// Returns an empty buffer if there is no such key.
StatusOr<Buffer> FindByCreation(const mvcc::ReadView& view,
                                const std::string& prefix,
                                int64_t before = 0);

// Reserves the memory for the copies that a lock or an election makes of its name and value. If that fails,
// ends the call and returns false.
[[nodiscard]] inline bool ReserveCopies(Call& call) {
  constexpr size_t kCopies = 8;
  return call.Reserve(kCopies * call.trace().request_bytes);
}

// Runs `work` on the worker pool, and then runs `then` on the event loop unless the call has ended.
// If the pool is full, the call ends with InnerStatus(kTooManyRequests). `work` may sort the keys
// under `prefix`.
template <class Work, class Then>
void InPoolInner(const CallPtr& call, std::string_view prefix, Work work, Then then) {
  if (ServerOf(*call).View().UsageOfPrefix(prefix).bytes() > kShortReadBytesMax) {
    return call->loop().services().long_reads().RunInPool(call, std::move(work), std::move(then));
  }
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

}  // namespace mainstay::api
