// Builds the etcd requests that both load generators send, and reads single fields of responses.
#pragma once

#include <cstdint>
#include <string_view>

#include "base/common/coding.h"
#include "base/common/field_numbers.h"
#include "base/common/keys.h"
#include "base/common/response_header.h"
#include "tests/bench/proto.h"

namespace mainstay::bench {

inline constexpr std::string_view kRange = "/etcdserverpb.KV/Range";
inline constexpr std::string_view kTxn = "/etcdserverpb.KV/Txn";
inline constexpr std::string_view kLeaseGrant = "/etcdserverpb.Lease/LeaseGrant";
inline constexpr std::string_view kWatch = "/etcdserverpb.Watch/Watch";

// Returns a RangeRequest for all keys with `prefix`. It is also a valid WatchCreateRequest.
inline Proto PrefixRange(std::string_view prefix) {
  const std::string end = RangeEndOfPrefix(prefix);
  return Proto().Text(field::range::kKey, prefix).Text(field::range::kRangeEnd, end);
}

// Returns a RequestOp that reads `key`.
inline Proto GetOperation(std::string_view key) {
  return Proto().Message(field::op::kRange, Proto().Text(field::range::kKey, key));
}

// Returns a TxnRequest that runs the RequestOp `operation` if `key` has this mod revision.
inline Proto GuardedTxn(std::string_view key, int64_t revision, const Proto& operation) {
  constexpr int kTargetMod = 2;
  Proto compare;
  compare.Int(field::compare::kTarget, kTargetMod).Text(field::compare::kKey, key);
  Proto txn;
  txn.Message(field::txn::kCompare, compare.Int(field::compare::kModRevision, revision));
  txn.Message(field::txn::kSuccess, operation);
  return txn;
}

// Returns a reader at the first field `number` of `message`. If there is no such field, the
// reader's values are zero and empty.
inline WireReader Find(std::string_view message, uint32_t number) {
  for (WireReader reader(message); reader.Next();) {
    if (reader.field() == number) {
      return reader;
    }
  }
  return WireReader("");
}

inline int64_t HeaderRevision(std::string_view response) {
  return Find(Find(response, field::response::kHeader).bytes(), ResponseHeader::kRevision).i64();
}

inline int64_t ModRevision(std::string_view key_value) {
  return Find(key_value, field::key_value::kModRevision).i64();
}

// Returns the key-value that a transaction read after its compare failed, or "" if there is none.
inline std::string_view CurrentKeyValue(std::string_view response) {
  const std::string_view operation = Find(response, field::txn_response::kResponses).bytes();
  return Find(Find(operation, field::op::kRange).bytes(), field::range_response::kKvs).bytes();
}

}  // namespace mainstay::bench
