// Writes keys from a snapshot back into a running cluster, for `snapshot get --deleted`. See
// docs/backups/undelete.md.
//
// Invariants  An existing key is never overwritten, so the call can be repeated after a failure.
// Limits      Each transaction has at most 100 keys and 1 MiB, which servers accept by default. A
//             larger key-value is sent in a transaction of its own.
#pragma once

#include "cmd/session/session.h"

namespace mainstay::cli {

// Writes each of `keys` that does not exist in the cluster `to`, and prints a summary. A key whose
// lease has ended is skipped, or written without a lease if `drop_leases` is true.
Status Undelete(const ConnectedSession& to, const pb::RangeResponse& keys, bool drop_leases);

}  // namespace mainstay::cli
