// Finds the members of a cluster through DNS SRV records.
#pragma once

#include <string>
#include <vector>

#include "base/common/status.h"
#include "base/env/name_service.h"

namespace mainstay::cli {

// The client URLs in the SRV records of `domain` (--discovery-srv). NotFound if there are none.
StatusOr<std::vector<std::string>> DiscoverEndpoints(NameService& names,
                                                     const std::string& domain,
                                                     const std::string& suffix,
                                                     bool allow_plaintext);

}  // namespace mainstay::cli
