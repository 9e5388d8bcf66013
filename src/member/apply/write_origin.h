// Derives the record of the write journal (store/mvcc/write_journal.h) from a Raft entry. The
// record says who wrote a revision, when and why. Every member derives the same record, also when
// it replays its WAL.
//
// Threads     OriginOfWrite() is thread-safe.
#pragma once

#include <optional>

#include "member/request/entry_codec.h"
#include "store/mvcc/write_journal.h"

namespace mainstay::member {

// Returns when and by whom the request in `entry` was made. The result points into the entry.
// Returns nullopt for a type of request that writes no keys.
// REQUIRES: applying the entry has advanced the store's revision.
std::optional<mvcc::WriteOrigin> OriginOfWrite(const DecodedEntry& entry);

}  // namespace mainstay::member
