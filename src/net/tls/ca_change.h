// Decides whether a changed CA file may withdraw the trust in the previous CAs.
//
// etcd reads its CA file only at startup, so a wrong file does no harm until a restart. A member
// applies the file at once, and automation gives the same file to all members. Suppose that A, B and
// C get a file with only a new CA, a minute before they get their new certificates. If they dropped
// the old CA, each would close its connections to the other two.
#pragma once

#include <ctime>
#include <vector>

#include "base/common/status.h"
#include "base/x509/files.h"

namespace mainstay::net {

// Returns OK if `next` may replace the `previous` CAs. Otherwise returns FailedPrecondition with
// the sign that the previous CAs are still needed. `own` is this process's chain, and may be empty.
//
// If either set of CAs accepts `own`, then `next` must. If neither does, the other ends have a CA of
// their own, and `next` must keep one of the previous CAs, as each step of a rotation does.
Status CheckCaChange(const std::vector<x509::Certificate>& previous,
                     const std::vector<x509::Certificate>& next,
                     const std::vector<x509::Certificate>& own,
                     std::time_t now);

}  // namespace mainstay::net
