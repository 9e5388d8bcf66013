// Hand-written protobuf encoders for the frequent responses of the KV and Lease services. The store
// keeps key-values in their encoded form, so a response is assembled from them without parsing.
// Large key-values are referenced, and small ones are copied once.
//
// Threads     The functions can run on any thread. `arena` must belong to the calling thread.
// Sources     The messages are defined in proto/etcdserverpb/rpc.proto. Tests check that the output
//             equals that of the protobuf library.
#pragma once

#include <cstdint>
#include <memory>
#include <string_view>
#include <vector>

#include "base/common/buffer.h"
#include "base/common/response_header.h"
#include "base/common/types.h"
#include "member/request/reply.h"
#include "store/mvcc/request.h"
#include "store/mvcc/store.h"

namespace mainstay::api {

// Encodes a response whose only field is the header (field 1).
BufferChain EncodeHeaderOnly(const ResponseHeader& header, BufferArena* arena);

// These functions encode a RangeResponse, a PutResponse and a DeleteRangeResponse.
BufferChain EncodeRange(const ResponseHeader& header,
                        const mvcc::RangeResult& result,
                        BufferArena* arena);
BufferChain EncodePut(const ResponseHeader& header,
                      const mvcc::PutResult& result,
                      BufferArena* arena);
BufferChain EncodeDelete(const ResponseHeader& header,
                         const mvcc::DeleteResult& result,
                         BufferArena* arena);
// One part of a TxnResponse that is too large to encode at once. The part consists of the encoded
// `bytes`, followed by the key-values of one large range. The sender reads those key-values from
// the cursor `rest`.
struct TxnPart {
  BufferChain bytes;
  std::shared_ptr<mvcc::RangeCursor> rest;  // Null in the last part.
  uint32_t field = 0;  // The protobuf field that holds the key-values of `rest`.
};
struct TxnParts {
  uint64_t size = 0;  // Size of the whole message in bytes.
  std::vector<TxnPart> parts;
};
// Encodes a TxnResponse. As in etcd, only the outer header is complete. The header of an operation
// contains just the revision, and the header of a nested transaction is empty.
// `result` may contain ranges whose key-values have not been read yet (RangeResult::rest). The
// encoded message is split wherever such key-values belong, so that the caller can read and insert
// them while it sends the parts.
TxnParts EncodeTxnParts(const ResponseHeader& header,
                        const mvcc::TxnResult& result,
                        BufferArena* arena);
// Like EncodeTxnParts(), for a DeleteRangeResponse.
TxnParts EncodeDeleteParts(const ResponseHeader& header,
                           const mvcc::DeleteResult& result,
                           BufferArena* arena);

// These functions encode the two ends of a streamed RangeResponse. The head (the header field)
// precedes the key-values, and the tail (`more` and `count`) follows them.
Buffer EncodeRangeHead(const ResponseHeader& header, BufferArena* arena);
Buffer EncodeRangeTail(bool more, int64_t count, BufferArena* arena);
// Wraps an encoded RangeResponse in a RangeStreamResponse.
BufferChain WrapRangeStream(BufferChain range_response, BufferArena* arena);

// Encodes a LeaseGrantResponse or a LeaseKeepAliveResponse. Both use the same field numbers for the
// header, the ID and the TTL.
BufferChain EncodeLease(const ResponseHeader& header,
                        LeaseId id,
                        int64_t ttl_s,
                        BufferArena* arena);

}  // namespace mainstay::api
