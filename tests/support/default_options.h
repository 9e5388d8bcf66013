// The options with which the members of tests begin.
#pragma once

#include <memory>

#include "kube/layout.h"
#include "member/state/options.h"

namespace mainstay::testing {

// Returns options that know Kubernetes' default layout, as those of the server binary do.
inline member::Options DefaultOptions() {
  member::Options defaults;
  defaults.key_schema = std::make_shared<kube::Layout>();
  return defaults;
}

}  // namespace mainstay::testing
