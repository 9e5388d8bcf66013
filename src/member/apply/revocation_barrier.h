// RevocationBarrier keeps a client from learning that a lease has ended while its keys are still
// visible.
//
// The applier removes a lease from the lessor at once, but readers see the deletion of its keys
// only when the batch is published. For a large lease, that is seconds later. A client could hear
// that the lease of a lock is gone, and then read the lock's key and find it still held. So whoever
// finds that a lease is missing passes this barrier before telling a client. The barrier needs no
// other member.
//
// Threads     Close() and Open() run on the apply thread. Pass() is thread-safe.
// Limits      At most kReadsPendingMax requests wait. Others fail with kTooManyRequests.
#pragma once

#include <vector>

#include "base/common/error.h"
#include "base/common/mutex.h"
#include "member/request/responder.h"

namespace mainstay::member {

class RevocationBarrier {
 public:
  // Responds once the revocations that the applier has begun are published, which is usually at
  // once.
  void Pass(Responder responder);

  // Makes Pass() wait. Call this method before a lease is revoked.
  void Close();
  // Responds with `outcome` to those who wait. Call this method when the batch is published or has
  // failed.
  void Open(Error outcome);

 private:
  Mutex mu_;
  bool closed_ ABSL_GUARDED_BY(mu_) = false;
  std::vector<Responder> waiting_ ABSL_GUARDED_BY(mu_);
};

}  // namespace mainstay::member
