// The queue of keys on which locks and elections are built. Each client creates one key under the
// queue's name. The client whose key has the lowest create revision holds the lock or leads the
// election.
//
// Invariants  I1 A call acquires the lock only if a single view, taken after the call was last
//                woken, contains the call's key and no older key.
//             I2 If a call ends before it acquires the lock, its key is deleted.
// Threads     All functions run on the call's event loop and never block. A waiting call watches
//             only its own key and the preceding key, so releasing a lock wakes only the next
//             waiter.
// Limits      Each waiting call uses one hub stream with two watchers. Only the limit on open calls
//             bounds the number of waiters.
// Sources     etcd: client/v3/concurrency/mutex.go.
#pragma once

#include <string>

#include "absl/functional/any_invocable.h"

#include "api/rpc/call.h"
#include "api/rpc/encode.h"
#include "base/common/error.h"
#include "base/common/types.h"

namespace mainstay::rpc {

// Passes `lease` to `then`. If `lease` is 0, first grants a lease with a TTL of 60 seconds that is
// never renewed, as etcd does. An error ends the call.
using LeaseFn = absl::AnyInvocable<void(LeaseId)>;
void WithLease(const CallPtr& call, LeaseId lease, LeaseFn then);

struct LockRequest {
  std::string queue;  // The name of the lock or election.
  // The client's lease. The key is named after the lease, so a repeated request finds the same key.
  LeaseId lease;
  std::string value = {};
  // If true and the key already exists, its value is updated to `value`.
  bool renew_value = false;
  // The error to report if the key is deleted while the call waits.
  Error lost = Error::kSessionExpired;
};

// A client's key in the queue.
struct QueueEntry {
  std::string key;
  int64_t created = 0;  // The key's create revision.
  Header entered;  // The header of the transaction that created or found the key.
};

// Adds the candidate's key to the queue, and calls `first` once that key is the oldest. `now` is
// the header of the view in which the key was seen to be the oldest. An error ends the call.
using AcquiredFn = absl::AnyInvocable<void(const CallPtr&, const QueueEntry&, const Header& now)>;
void AcquireInOrder(const CallPtr& call, LockRequest candidate, AcquiredFn first);

}  // namespace mainstay::rpc
