#include "member/request/quota.h"

#include <algorithm>

#include "member/request/request_kinds.h"
#include "store/mvcc/request.h"

namespace mainstay::member {
namespace {

// etcd's estimates for the metadata of a key and of a lease. With other numbers, the same quota
// would refuse other requests than in etcd.
constexpr uint64_t kPutOverhead = 256;
constexpr uint64_t kLeaseOverhead = 64;

uint64_t PutCost(const mvcc::PutRequest& put) {
  return kPutOverhead + put.key.size() + put.value.size();
}

// Only one branch runs, but it is not known yet which. So the more expensive one counts. Deletes
// and reads cost nothing, so that a full store can still be emptied. Nested transactions count as
// in etcd 3.7, or they would bypass the quota. (etcd 3.5.21 ignores them.)
uint64_t TxnCost(const mvcc::TxnRequest& txn) {
  uint64_t highest = 0;
  for (const std::vector<mvcc::Op>* branch : {&txn.success, &txn.failure}) {
    uint64_t cost = 0;
    for (const mvcc::Op& op : *branch) {
      if (const auto* put = std::get_if<mvcc::PutRequest>(&op.request)) {
        cost += PutCost(*put);
      } else if (const auto* nested = std::get_if<std::unique_ptr<mvcc::TxnRequest>>(&op.request)) {
        cost += TxnCost(**nested);
      }
    }
    highest = std::max(highest, cost);
  }
  return highest;
}

}  // namespace

uint64_t RequestCost(uint32_t kind, std::string_view request) {
  switch (static_cast<RequestKind>(kind)) {
    case RequestKind::kPut: {
      mvcc::PutRequest put;
      return mvcc::DecodePut(request, &put) ? PutCost(put) : 0;
    }
    case RequestKind::kTxn: {
      mvcc::TxnRequest txn;
      return mvcc::DecodeTxn(request, &txn) ? TxnCost(txn) : 0;
    }
    case RequestKind::kLeaseGrant:
      return kLeaseOverhead;
    default:
      return 0;
  }
}

bool RequestOverQuota(int64_t quota, int64_t used, uint32_t kind, std::string_view request) {
  if (quota < 0) {
    return false;
  }
  // Skip decoding the request if even the highest possible quota cost for its size would fit. The
  // cost is highest for a transaction made only of puts, because each put costs kPutOverhead on top
  // of its bytes. A put takes at least two encoded bytes, so there are at most size / 2 + 1 puts.
  const uint64_t cost_max = request.size() + kPutOverhead * (request.size() / 2 + 1);
  if (static_cast<uint64_t>(used) + cost_max < static_cast<uint64_t>(quota)) {
    return false;
  }
  return OverQuota(quota, used, RequestCost(kind, request));
}

}  // namespace mainstay::member
