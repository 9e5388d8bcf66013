// The quota table holds all prefix quotas of a cluster, as one JSON document in the bucket
// "cluster".
//
// A change travels through the Raft log as the whole new table, inside a Range request. etcd
// forwards, stores and skips such an entry. A member therefore lacks the changes that it applied
// while it ran etcd, until another member proposes its own table again, which is called a
// "repetition". A new kind of request would instead stop any etcd member that joined later.
//
// Invariants  I1 The table affects no other replicated state, and the state hash omits it. A member
//                with an outdated table has therefore not diverged.
//             I2 Members that have applied the same repetition of the newest table agree.
// Threads     All functions are thread-safe.
// Sources     Decision D149.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "base/common/buffer.h"
#include "base/common/status.h"
#include "member/request/entry_codec.h"
#include "member/request/request_kinds.h"
#include "member/space/prefix_quota.h"

namespace mainstay::member {

inline constexpr RequestKind kQuotaRequestKind = RequestKind::kRange;

struct QuotaTable {
  uint64_t version = 0;      // Grows with every change. It is 0 if no table is stored.
  PrefixQuotas quotas = {};  // Sorted by pattern.
};

// Returns the stored form of `table`.
std::string EncodeQuotaTable(const QuotaTable& table);
// Returns the table whose stored form is `text`, or InvalidArgument if it is malformed.
StatusOr<QuotaTable> DecodeQuotaTable(std::string_view text);

// Returns the request that stores `edited` as the version after `edited.version`. Applying it fails
// with kCanceled if another change came first.
Buffer EncodeQuotaChange(QuotaTable edited);
// Returns the request that gives `table` to the members that have no newer one.
Buffer EncodeQuotaRepetition(const QuotaTable& table);
// Returns true if `entry` holds one of those two requests.
bool IsQuotaRequest(const DecodedEntry& entry);
// Returns the stored form of the table after `entry`, or nullopt if `entry` does not replace
// `stored`.
std::optional<std::string> QuotaTableAfter(const DecodedEntry& entry, std::string_view stored);

}  // namespace mainstay::member
