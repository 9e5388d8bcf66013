// Describes the machine on which the member runs, for Admin.Diagnostics.
#pragma once

#include <string>

#include "proto/mainstay/diagnostics.pb.h"

namespace mainstay::cmd::main {

// Returns the facts about this host and about the file systems of the two directories. `wal_dir` may
// be empty. A fact that cannot be determined stays unset. The function is thread-safe, and may block on
// the file systems.
HostFacts DescribeHost(const std::string& data_dir, const std::string& wal_dir);

}  // namespace mainstay::cmd::main
