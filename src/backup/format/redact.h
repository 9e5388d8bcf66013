// Removes sensitive data from Raft entries before they are archived, if a replay does not need that
// data.
//
// The Raft log contains more than the state does: login tokens, passwords that an etcd member left
// in a request, fields that this version does not know, and requests that were rejected when they
// were applied. An archived entry is therefore re-encoded from only the parts that the state
// machine reads.
//
// Invariants  I1 Replaying the redacted entries gives the same state as replaying the originals.
//             I2 A redacted entry has the index, term, time and fingerprint of the original.
// Threads     RedactEntries() is thread-safe.
#pragma once

#include <span>

#include "raft/types.h"

namespace mainstay::backup {

// Removes sensitive data from consecutive committed entries, in place. Pass `auth_enabled` = true
// only if authentication is known to be enabled before the first entry. Anonymous writes are then
// replaced with no-ops, because the cluster rejected them. Returns true if authentication is still
// known to be enabled after the last entry.
bool RedactEntries(std::span<raft::Entry> entries, bool auth_enabled);

}  // namespace mainstay::backup
