// Puts keys from a snapshot back into a running cluster.
//
// Invariants  A key that exists is never changed, so the call can be repeated after a failure.
// Limits      A txn has at most 100 keys and 1 MiB, or one key. Servers take that by default.
#pragma once

#include "cmd/session/session.h"

namespace mainstay::cli {

// Prints what it did. A key whose lease has ended is left out, unless `drop_leases` is set.
Status Undelete(const ConnectedSession& to, const pb::RangeResponse& keys, bool drop_leases);

}  // namespace mainstay::cli
