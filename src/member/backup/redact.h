// Removes from Raft entries what a replay does not need, before they are archived.
//
// The Raft log holds more than the state does: login tokens, passwords that an etcd member left in
// a request, fields that this version does not know, and requests that were refused when they were
// applied. An archived entry is therefore rebuilt from the parts that the state machine reads.
//
// Invariants  I1 replaying the redacted entries gives the same state as replaying the originals.
//             I2 a redacted entry has the index, term, time and fingerprint of the original.
// Threads     Any.
#pragma once

#include <span>

#include "raft/types.h"

namespace mainstay::backup {

// Redacts consecutive committed entries in place. Pass `auth_enabled` = true only if authentication
// is known to be enabled before the first entry; anonymous writes then lose their content. Returns
// whether it is still known to be enabled after the last entry.
bool RedactEntries(std::span<raft::Entry> entries, bool auth_enabled);

}  // namespace mainstay::backup
