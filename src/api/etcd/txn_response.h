// Builds and sends the response of a transaction. The store reads small ranges while it applies the
// transaction. Large ranges are read afterwards on a worker pool and streamed to the client. They
// therefore neither delay other writes nor have to fit in memory.
//
// Threads     FinishRange() and ReadDeferred() can run on any thread. SendTxnResponse() runs on the
//             call's event loop.
// Sources     etcd reads all ranges of a write transaction while it applies the transaction. The
//             response is the same.
#pragma once

#include <cstdint>

#include "api/etcd/encode.h"
#include "api/rpc/call.h"
#include "base/common/error.h"
#include "base/common/status.h"
#include "store/mvcc/request.h"
#include "store/mvcc/store.h"

namespace mainstay::api {

// Fills `out` with the result of one range of a transaction, and adds the range's encoded size to
// `*response_bytes`. If the response still fits in `whole_max` bytes, all key-values are read from
// `cursor` now. Otherwise the cursor is stored in `out`, and is read while the response is sent.
Status FinishRange(mvcc::RangeCursor cursor,
                   uint64_t whole_max,
                   uint64_t* response_bytes,
                   mvcc::RangeResult* out);

// Returns true if `result` contains a deferred range, which is a range that the store left unread
// when it applied the transaction. ReadDeferred() reads those ranges.
bool HasDeferred(const mvcc::TxnResult& result);
// Opens each deferred range in `result`, including those in nested transactions, and passes it to
// FinishRange(). A deferred range is one that the store left unread when it applied the
// transaction. Stops early if the response exceeds `response_max` bytes, because such a response is
// rejected anyway. `control` can cancel the work.
Status ReadDeferred(uint64_t whole_max,
                    uint64_t response_max,
                    uint64_t* response_bytes,
                    mvcc::TxnResult* result,
                    const WorkControl& control);

// Replaces the deferred previous key-values of a PutResult or a DeleteResult by a cursor, and adds
// their encoded size to `*response_bytes`. Fails with the errors of DeferredRange::Open().
template <class Result>
Status OpenPrevious(uint64_t* response_bytes, Result* result, const WorkControl& control) {
  if (result->deferred == nullptr) {
    return absl::OkStatus();
  }
  MS_ASSIGN_OR_RETURN(mvcc::RangeCursor cursor, result->deferred->Open(control));
  result->deferred = nullptr;
  *response_bytes += cursor.encoded_bytes();
  result->rest = std::make_shared<mvcc::RangeCursor>(std::move(cursor));
  return result->rest->Detach();
}

// Sends `encoded` as one message and ends the call. `if_slow` is as for SendTxnResponse().
void SendParts(const CallPtr& call, TxnParts encoded, Error if_slow);

// Sends `result` as a TxnResponse and ends the call. Large ranges are read from the store while
// they are sent, which delays compactions. If a slow client holds up a compaction, the call ends
// with the error `if_slow`.
// REQUIRES: HasDeferred(result) is false, unless the response is too large to send.
void SendTxnResponse(const CallPtr& call,
                     const ResponseHeader& header,
                     const mvcc::TxnResult& result,
                     Error if_slow);

}  // namespace mainstay::api
