// Writes keys from a snapshot back into a running cluster, for `snapshot get --deleted`. See
// docs/backups/undelete.md.
//
// Invariants  An existing key is never overwritten, so Undelete() can be repeated after a failure.
// Limits      Each transaction has at most 100 keys and 1 MiB, which servers accept by default. A
//             larger key-value is sent in a transaction of its own.
#pragma once

#include "base/common/status.h"
#include "cmd/session/session.h"

namespace mainstay::cli {

// Puts each of `keys` into the cluster `to`, unless the key already exists there, and prints a
// summary. A key whose lease no longer exists is skipped. If `drop_leases` is true, such a key is
// written without a lease instead.
Status Undelete(const ConnectedSession& to, const pb::RangeResponse& keys, bool drop_leases);

}  // namespace mainstay::cli
