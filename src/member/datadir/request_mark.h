// Identifies one request in a Raft log. Two logs that have the same mark at an index share all
// entries up to it. Indexes and terms cannot show that, because a cluster whose hosts were reverted
// uses both again.
//
// Invariants  I1 A mark says nothing about keys or values, so anyone may read it. It also survives
//                the redaction of an archived entry.
// Threads     The functions are thread-safe.
// Sources     docs/recovery.md#compare-the-survivors.
#pragma once

#include <cstdint>
#include <optional>

#include "member/request/entry_codec.h"
#include "raft/types.h"

namespace mainstay::member {

struct RequestMark {
  Index index{};
  uint64_t tag = 0;  // It has only 48 bits, so that a metric shows it exactly.
  friend bool operator==(const RequestMark&, const RequestMark&) = default;
};

// Returns the mark of the request at `index` that has `header`.
RequestMark MarkOf(Index index, const EntryHeader& header);
// Returns the mark of `entry`, or nullopt if the entry holds no request.
std::optional<RequestMark> MarkOf(const raft::Entry& entry);

}  // namespace mainstay::member
