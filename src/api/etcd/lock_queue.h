// The queue of keys on which locks and elections are built. Each client creates one key under the
// queue's name. The client whose key has the lowest create revision holds the lock or leads the
// election.
//
// Invariants  I1 A call acquires the lock only after one consistent read of the store has shown
//                that the call's key exists and that no older key does. A watch event only
//                triggers that read.
//             I2 If a call ends before it acquires the lock, its key is deleted.
//             I3 Calls with the same lease share a key. Each call writes the key, and the last one
//                to do so owns it. An ended call never deletes a key that another call owns, or
//                with which an earlier call may hold the lock. This overrides I2.
// Threads     All functions run on the call's event loop and never block. A waiting call watches
//             only its own key and the preceding key, so releasing a lock wakes only the next
//             waiter.
// Limits      Each waiting call uses one watch stream with two watchers. Only the limit on open
//             calls bounds the number of waiters.
// Sources     etcd: client/v3/concurrency/mutex.go.
#pragma once

#include <string>

#include "absl/functional/any_invocable.h"

#include "api/rpc/call.h"
#include "base/common/error.h"
#include "base/common/response_header.h"
#include "base/common/types.h"

namespace mainstay::api {

// Calls `then` with the lease ID to use for a lock or election. Normally this is `lease`. If
// `lease` is 0, the function grants a new 60-second lease that is never renewed, as etcd does. An
// error ends the call.
using LeaseFn = absl::AnyInvocable<void(LeaseId)>;
void WithLease(const CallPtr& call, LeaseId lease, LeaseFn then);

struct LockRequest {
  std::string queue;  // The name of the lock or election.
  // The client's lease. The client's key in the queue is "<queue>/<lease ID>", so a repeated
  // request with the same lease finds the same key.
  LeaseId lease;
  std::string value = {};
  // If true and the client's key is already in the queue, the key's value is updated to `value`.
  bool renew_value = false;
  // The error to report if the client's key in the queue is deleted while the call waits, for
  // example because its lease has expired.
  Error lost = Error::kSessionExpired;
};

// A client's key in the queue.
struct QueueEntry {
  std::string key;
  int64_t created = 0;  // The key's create revision.
  // The response header of the transaction with which this call wrote the key.
  ResponseHeader entered;
};

// Acquires a lock or wins an election. The function creates the client's key under the name
// `candidate.queue`, and waits until no older key exists there. It then invokes the callback
// `first`. The callback's argument `now` is a response header with the revision at which the lock
// was acquired. On an error, the call ends and the callback does not run.
using AcquiredFn =
    absl::AnyInvocable<void(const CallPtr&, const QueueEntry&, const ResponseHeader& now)>;
void AcquireInOrder(const CallPtr& call, LockRequest candidate, AcquiredFn first);

}  // namespace mainstay::api
