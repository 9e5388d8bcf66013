// Runs a job that may hang, such as a DNS lookup, on a thread that nobody has to join.
#pragma once

#include "absl/functional/any_invocable.h"

#include "base/common/status.h"

namespace mainstay::net {

// Runs `work` on a new detached thread called `name`. The thread may outlive the caller, so `work`
// must keep alive everything that it accesses. If the thread cannot be created, returns an error
// and discards `work`.
Status RunDetached(const char* name, absl::AnyInvocable<void()> work);

}  // namespace mainstay::net
