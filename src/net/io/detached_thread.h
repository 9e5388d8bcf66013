// A detached thread for one piece of work that may hang, such as a name lookup.
#pragma once

#include "absl/functional/any_invocable.h"

#include "base/common/status.h"

namespace mainstay::net {

// `work` owns, or shares, all that it touches. An error: the system has no thread left; the work is
// dropped.
Status RunDetached(const char* name, absl::AnyInvocable<void()> work);

}  // namespace mainstay::net
