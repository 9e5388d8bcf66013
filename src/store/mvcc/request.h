// The requests and results of the MVCC store as C++ structs, with their decoding and validation.
// Decoding copies nothing. A request points into the bytes of a client message or a Raft entry, so
// those bytes must outlive the request.
//
// Sources     The fields are those of etcdserverpb.RangeRequest, PutRequest, DeleteRangeRequest and
//             TxnRequest.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string_view>
#include <variant>
#include <vector>

#include "base/common/buffer.h"
#include "base/common/error.h"
#include "base/common/types.h"

namespace mainstay::mvcc {

enum class SortOrder : int32_t { kNone = 0, kAscend = 1, kDescend = 2 };
enum class SortTarget : int32_t { kKey = 0, kVersion = 1, kCreate = 2, kMod = 3, kValue = 4 };

struct RangeRequest {
  std::string_view key = {}, range_end = {};
  int64_t limit = 0;
  int64_t revision = 0;
  // After DecodeRange(), sort_order and sort_target may hold numbers that are not valid enum
  // values. CheckRange() rejects such a request.
  SortOrder sort_order = SortOrder::kNone;
  SortTarget sort_target = SortTarget::kKey;
  bool serializable = false, keys_only = false, count_only = false;
  int64_t min_mod_revision = 0, max_mod_revision = 0, min_create_revision = 0,
          max_create_revision = 0;
  bool has_filters() const {
    return min_mod_revision != 0 || max_mod_revision != 0 || min_create_revision != 0 ||
           max_create_revision != 0;
  }
  // Returns true if the request asks for an order other than ascending by key. The whole range must
  // then be sorted before the limit is applied. If a sort target is set without a sort order, the
  // order is ascending.
  bool sorts() const {
    return sort_order == SortOrder::kDescend || sort_target != SortTarget::kKey;
  }
};

struct PutRequest {
  std::string_view key = {}, value = {};
  LeaseId lease = {};
  bool prev_kv = false, ignore_value = false, ignore_lease = false;
};

struct DeleteRangeRequest {
  std::string_view key = {}, range_end = {};
  bool prev_kv = false;
};

enum class CompareResult : int32_t { kEqual = 0, kGreater = 1, kLess = 2, kNotEqual = 3 };
enum class CompareTarget : int32_t { kVersion = 0, kCreate = 1, kMod = 2, kValue = 3, kLease = 4 };

struct Compare {
  CompareResult result = CompareResult::kEqual;
  CompareTarget target = CompareTarget::kVersion;
  std::string_view key = {}, range_end = {};
  // The operand if `target` is a version, a revision or a lease. It is 0 if the request has no such
  // operand.
  int64_t number = 0;
  // The value to compare with if `target` is kValue. Otherwise it is empty.
  std::string_view value = {};
};

struct TxnRequest;
struct Op {
  // std::monostate stands for an empty RequestOp, which etcd rejects with "key not found".
  std::variant<std::monostate,
               RangeRequest,
               PutRequest,
               DeleteRangeRequest,
               std::unique_ptr<TxnRequest>>
      request;
};
struct TxnRequest {
  std::vector<Compare> compare;
  std::vector<Op> success, failure;
  // True if this transaction is nested more than kTxnDepthMax levels deep. Its content is then not
  // decoded, and CheckTxn() rejects the request.
  bool too_deep = false;
};

// The maximum nesting depth of transactions, which keeps recursive decoding from overflowing the
// stack. Usually --max-txn-ops is the stricter limit, because each nesting level counts as one
// operation.
inline constexpr int kTxnDepthMax = 1024;
// These functions decode a protobuf message and merge it into `*out`. They accept the same input as
// Go's protobuf library, and return false if the message is malformed.
bool DecodeRange(std::string_view wire, RangeRequest* out);
bool DecodePut(std::string_view wire, PutRequest* out);
bool DecodeDeleteRange(std::string_view wire, DeleteRangeRequest* out);
bool DecodeTxn(std::string_view wire, TxnRequest* out);

// These functions validate a request, with the same order of checks as etcd
// (server/etcdserver/api/v3rpc/key.go). They return kOk or the error for the client.
Error CheckRange(const RangeRequest& request);
Error CheckPut(const PutRequest& request);
Error CheckDeleteRange(const DeleteRangeRequest& request);
// Validates a transaction: its number of operations, its nesting depth, each operation, and finally
// that no key is written twice.
//
// As in etcd, a transaction may put a key that it also removes with an open-ended delete (range_end
// "\0"). There is one difference from etcd. If that put follows the delete and sets ignore_value or
// ignore_lease, this function returns kDuplicateKey. etcd accepts such a request, and panics while
// applying it.
Error CheckTxn(const TxnRequest& request, size_t ops_max);

// Calls `visit` for each operation of the type Request in both branches, over all nesting levels.
template <class Request, class Visit>
void ForEachOp(const TxnRequest& txn, const Visit& visit) {
  for (const std::vector<Op>* branch : {&txn.success, &txn.failure}) {
    for (const Op& op : *branch) {
      if (const auto* request = std::get_if<Request>(&op.request)) {
        visit(*request);
      } else if (const auto* nested = std::get_if<std::unique_ptr<TxnRequest>>(&op.request)) {
        ForEachOp<Request>(**nested, visit);
      }
    }
  }
}
// Returns the number of comparisons and operations in both branches, over all nesting levels.
size_t CountOps(const TxnRequest& request);
// Returns true if every operation in both branches is a range.
bool IsReadOnly(const TxnRequest& request);
// Returns true if every operation in both branches is a serializable range.
bool IsSerializable(const TxnRequest& request);

// A key range in etcd's convention: [key, end). An empty `end` selects the single key `key`, and an
// `end` of "\0" selects all keys from `key` on.
struct KeyRange {
  std::string_view key, end;
  bool single() const { return end.empty(); }
  bool open_ended() const { return end.size() == 1 && end[0] == '\0'; }
};

// ---- Results
class RangeCursor;
struct DeferredRange;
struct RangeResult {
  std::vector<Buffer> kvs;  // Each element is an encoded mvccpb.KeyValue.
  bool more = false;
  int64_t count = 0;
  int64_t revision = 0;  // The store's revision, for the response header.
  // Set if this range is part of a write transaction and was not read yet, because reading so much
  // on the apply thread would delay other writes. The RPC layer then reads the range when it sends
  // the response. Of the other fields, only `revision` is valid in that case.
  std::shared_ptr<const DeferredRange> deferred = {};
  // Set if the response is streamed in chunks. The cursor yields the remaining key-values, which
  // come after those in `kvs`.
  std::shared_ptr<RangeCursor> rest = {};
};
struct PutResult {
  int64_t revision = 0;
  // The previous encoded key-value, or empty if there is none or it was not requested.
  Buffer prev_kv;
  // As in RangeResult, these fields stand for an unread `prev_kv`. Only a transaction sets them.
  std::shared_ptr<const DeferredRange> deferred = {};
  std::shared_ptr<RangeCursor> rest = {};
};
struct DeleteResult {
  int64_t revision = 0;
  int64_t deleted = 0;
  std::vector<Buffer> prev_kvs;
  // As in RangeResult, these fields stand for unread `prev_kvs`.
  std::shared_ptr<const DeferredRange> deferred = {};
  std::shared_ptr<RangeCursor> rest = {};
};
// Returns the total size of the buffers.
uint64_t BytesOf(const std::vector<Buffer>& records);
struct TxnResult;
struct OpResult {
  std::variant<RangeResult, PutResult, DeleteResult, std::unique_ptr<TxnResult>> result;
};
struct TxnResult {
  int64_t revision = 0;  // Set only for the outermost transaction. It is 0 in nested results.
  bool succeeded = false;
  std::vector<OpResult> responses;
  // Total size of the key-values that this transaction's operations returned, including
  // those of nested transactions. Ranges that are read later (RangeResult::deferred) are not
  // counted.
  uint64_t record_bytes = 0;
  // The size of the stored data in those ranges, except for single keys.
  int64_t deferred_bytes = 0;
};

// These functions return the memory of a result in bytes. A range that is still unread counts with the
// cursor that will read it.
size_t MemoryOf(const PutResult& result);
size_t MemoryOf(const DeleteResult& result);
size_t MemoryOf(const TxnResult& result);

// ---- Key-values
// The decoded fields of an mvccpb.KeyValue. Each record in the value log holds one such message in
// encoded form.
struct Record {
  std::string_view key = {}, value = {};
  int64_t create_revision = 0, mod_revision = 0, version = 0;
  LeaseId lease = {};
};
// Decodes the mvccpb.KeyValue in `wire`. The resulting key and value point into `wire`. Returns
// false if the message is malformed.
bool DecodeRecord(std::string_view wire, Record* out);
// Returns the number of bytes that EncodeRecord() writes.
size_t EncodedSize(const Record& record);
// Writes `record` as an mvccpb.KeyValue to the memory at `to`, with exactly the bytes that etcd
// would store. Returns a pointer past the last byte written.
char* EncodeRecord(const Record& record, char* to);

}  // namespace mainstay::mvcc
