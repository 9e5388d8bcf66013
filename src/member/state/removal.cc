#include "member/state/removal.h"

namespace mainstay::server {
namespace {

constexpr char kRemovedText[] = "the member has been permanently removed from the cluster";

}  // namespace

Status RemovedFromCluster() {
  return FailedPrecondition(kRemovedText);
}

bool WasRemoved(const Status& status) {
  return Message(status) == kRemovedText;
}

}  // namespace mainstay::server
