// A queue of keys, in the order of their creation: what locks and elections are made of. Each
// client puts a key below the queue's name, and the oldest key holds the lock.
//
// Invariants  I1 a call acquires only if one view, taken after its last wake-up, shows its key and
//                no older one.
//             I2 a call that ends before it acquires deletes its key.
// Threads     The call's loop. No thread waits: a waiter watches its own key and the one just
//             before it, so that a release wakes one waiter, which reads once.
// Limits      A waiter is a hub stream with two watchers; there are as many as calls may be open.
// Sources     etcd: client/v3/concurrency/mutex.go.
#pragma once

#include <string>

#include "absl/functional/any_invocable.h"

#include "api/rpc/call.h"
#include "api/rpc/encode.h"
#include "base/common/error.h"
#include "base/common/types.h"

namespace mainstay::rpc {

// If `lease` is 0, grants one as etcd does: for a minute, never renewed.
using LeaseFn = absl::AnyInvocable<void(LeaseId)>;
void WithLease(const CallPtr& call, LeaseId lease, LeaseFn then);

struct LockRequest {
  std::string queue;  // its name
  LeaseId lease;      // an own one; the key is named after it, so that asking again changes nothing
  std::string value = {};
  // A key that is there already gets `value`, too.
  bool renew_value = false;
  // The error for a waiter whose key was deleted.
  Error lost = Error::kSessionExpired;
};

struct QueueEntry {
  std::string key;
  int64_t created = 0;  // its create revision
  Header entered;       // as of the moment when the key was there
};

// Errors end the call. `first` runs once this call's key is the oldest one; `now` is the state that
// shows it.
using AcquiredFn = absl::AnyInvocable<void(const CallPtr&, const QueueEntry&, const Header& now)>;
void AcquireInOrder(const CallPtr& call, LockRequest candidate, AcquiredFn first);

}  // namespace mainstay::rpc
