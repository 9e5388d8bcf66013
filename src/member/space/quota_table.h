// The quota table holds all prefix quotas of a cluster, as one JSON document in the bucket "cluster".
//
// A change travels through the Raft log as the whole new table, inside a Range request. etcd and
// Mainstay 0.2.0 forward, store and skip such an entry. A member therefore lacks the changes that it
// applied while it ran one of those programs, until another member repeats its table.
//
// Release 0.2.0 stored each quota as a key under kOldQuotaPrefix. Those keys define the quotas as
// long as a cluster has no table. They mean nothing afterward.
//
// Invariants  I1 The table affects no other replicated state, and the state hash omits it.
//             I2 Members that have applied the same repetition of the newest table agree.
// Threads     All functions are thread-safe.
// Sources     Decision D149.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/common/buffer.h"
#include "base/common/status.h"
#include "member/request/entry_codec.h"
#include "member/request/request_kinds.h"
#include "member/space/prefix_quota.h"
#include "store/mvcc/store.h"

namespace mainstay::server {

inline constexpr std::string_view kOldQuotaPrefix = "__mainstay/quota/";
inline constexpr RequestKind kQuotaRequestKind = RequestKind::kRange;

struct QuotaTable {
  uint64_t version = 0;      // Grows with every change. It is 0 if no table is stored.
  PrefixQuotas quotas = {};  // Sorted by pattern.
  // The keys of release 0.2.0 from which the first version was made, and their newest revision.
  std::vector<std::string> old_keys = {};
  int64_t old_revision = 0;
};

// Returns the stored form of `table`.
std::string EncodeQuotaTable(const QuotaTable& table);
// Returns the table whose stored form is `text`, or InvalidArgument if it is malformed.
StatusOr<QuotaTable> DecodeQuotaTable(std::string_view text);
// Returns the quotas in the keys of release 0.2.0 as a table of version 0, or the disk's error.
// Malformed quotas are logged and left out.
StatusOr<QuotaTable> ReadOldQuotas(const mvcc::ReadView& view);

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

}  // namespace mainstay::server
