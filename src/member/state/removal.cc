#include "member/state/removal.h"

namespace mainstay::member {

Status RemovedFromCluster() {
  return WithCause(FailedPrecondition("the member has been permanently removed from the cluster"),
                   Cause::kMemberRemoved);
}

bool WasRemoved(const Status& status) {
  return CauseOf(status) == Cause::kMemberRemoved;
}

}  // namespace mainstay::member
