// How a transaction is answered: its short ranges are in the result, long ones are read on the pool
// and leave in pieces, so that neither a write nor memory waits for them.
//
// Threads  FinishRange(), ReadDeferred(): any one. SendTxnResponse(): the call's loop.
// Sources  etcd reads a write txn's ranges while it applies it; the answer is the same.
#pragma once

#include <cstdint>

#include "api/rpc/call.h"
#include "api/rpc/encode.h"
#include "base/common/error.h"
#include "base/common/status.h"
#include "store/mvcc/request.h"
#include "store/mvcc/store.h"

namespace mainstay::rpc {

// Puts an opened range into a txn's answer: its records while the answer is at most `whole_max`
// bytes, else the detached cursor. Adds to `response_bytes`.
Status FinishRange(mvcc::RangeCursor cursor,
                   uint64_t whole_max,
                   uint64_t* response_bytes,
                   mvcc::RangeResult* out);

// True if something of it waits for ReadDeferred().
bool HasDeferred(const mvcc::TxnResult& result);
// Opens what the store left unread, nested txns included, until the answer is above `response_max`:
// it will be refused.
Status ReadDeferred(uint64_t whole_max,
                    uint64_t response_max,
                    uint64_t* response_bytes,
                    mvcc::TxnResult* result);

// REQUIRES: !HasDeferred(result), unless its record_bytes are too many to be sent. `if_slow` ends
// a call whose client hardly reads while a compaction waits.
void SendTxnResponse(const CallPtr& call,
               const Header& header,
               const mvcc::TxnResult& result,
               Error if_slow);

}  // namespace mainstay::rpc
