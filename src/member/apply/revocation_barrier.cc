// revocation_barrier.h explains what the barrier prevents. All responses are sent outside the lock,
// because a Responder can run a callback that calls Pass() again.
#include "member/apply/revocation_barrier.h"

#include <utility>

#include "base/common/limits.h"

namespace mainstay::member {

void RevocationBarrier::Pass(Responder responder) {
  Error outcome = Error::kOk;
  {
    MutexLock lock(mu_);
    // The limit keeps clients from piling up requests, and memory, during a long revocation.
    if (closed_ && waiting_.size() < kReadsPendingMax) {
      waiting_.push_back(std::move(responder));
      return;
    }
    outcome = closed_ ? Error::kTooManyRequests : Error::kOk;
  }
  responder.Send(outcome);
}

void RevocationBarrier::Close() {
  MutexLock lock(mu_);
  closed_ = true;
}

void RevocationBarrier::Open(Error outcome) {
  std::vector<Responder> waiting;
  {
    MutexLock lock(mu_);
    closed_ = false;
    waiting.swap(waiting_);
  }
  for (Responder& responder : waiting) {
    responder.Send(outcome);
  }
}

}  // namespace mainstay::member
