// Finds the client endpoints of a cluster through DNS SRV records, for --discovery-srv.
#pragma once

#include <string>
#include <vector>

#include "base/common/status.h"
#include "base/env/name_service.h"

namespace mainstay::cmd {

// Returns an https:// URL for each SRV record of _etcd-client-ssl._tcp.`domain`. If
// `allow_plaintext` is true, it also returns an http:// URL for each record of
// _etcd-client._tcp.`domain`. A non-empty `suffix` is appended to both service names after a
// hyphen. Returns NotFound if there are no records.
StatusOr<std::vector<std::string>> DiscoverEndpoints(NameService& names,
                                                     const std::string& domain,
                                                     const std::string& suffix,
                                                     bool allow_plaintext);

}  // namespace mainstay::cmd
