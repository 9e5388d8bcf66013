#include "api/etcd/encode.h"

#include <cstring>
#include <utility>

#include "base/common/check.h"
#include "base/common/coding.h"
#include "base/common/field_numbers.h"
#include "base/common/limits.h"

namespace mainstay::api {
namespace {

uint64_t U(int64_t v) {
  return static_cast<uint64_t>(v);
}

size_t RecordSize(uint32_t field, const Buffer& record) {
  return VarintSize(WireTag(field, WireType::kBytes)) + VarintSize(record.size()) + record.size();
}

size_t RecordsSize(uint32_t field, const std::vector<Buffer>& records) {
  size_t size = 0;
  for (const Buffer& record : records) {
    size += RecordSize(field, record);
  }
  return size;
}

bool Shared(const Buffer& record) {
  return record.size() >= kReferenceBytesMin;
}

// Writes a message of known size into a BufferChain. Small fields are copied into one arena block,
// and large key-values are appended by reference.
class FieldWriter {
 public:
  // `size` is the size of the whole message in bytes. `shared` is how many of those bytes need no
  // space in the arena, because they are appended by reference or streamed later.
  FieldWriter(size_t size, size_t shared, BufferArena* arena)
      : arena_(arena), left_(size - shared) {
    start_ = at_ = arena_->Reserve(left_);
  }

  char* at() { return at_; }
  void Varint(uint32_t field, uint64_t v) { at_ = PutVarintField(at_, field, v); }
  void Head(uint32_t field, size_t length) { at_ = PutBytesHead(at_, field, length); }
  void PutFullHeader(const ResponseHeader& header) { at_ = PutHeaderField(at_, header); }
  void Record(uint32_t field, const Buffer& record) {
    Head(field, record.size());
    if (Shared(record)) {
      Cut();
      chain_.Append(record);
    } else {
      std::memcpy(at_, record.data(), record.size());
      at_ += record.size();
    }
  }
  void Records(uint32_t field, const std::vector<Buffer>& records) {
    for (const Buffer& record : records) {
      Record(field, record);
    }
  }
  // Ends the current part of a TxnResponse at a large range whose key-values have not been read
  // yet. The sender will read them from the cursor `rest`, and send them between this part and the
  // next. Does nothing if `rest` is null.
  void Rest(uint32_t field, const std::shared_ptr<mvcc::RangeCursor>& rest) {
    if (rest != nullptr) {
      Cut();
      parts_.push_back({std::exchange(chain_, {}), rest, field});
    }
  }
  BufferChain Finish() && {
    Cut();
    MS_CHECK_EQ(left_, size_t{0});
    return std::move(chain_);
  }
  std::vector<TxnPart> FinishParts() && {
    parts_.push_back({std::move(*this).Finish(), nullptr});
    return std::move(parts_);
  }

 private:
  // Appends the bytes written so far to `chain_`, so that other buffers can be appended after them.
  // Then reserves new arena space for the rest of the message.
  void Cut() {
    const auto used = static_cast<size_t>(at_ - start_);
    MS_CHECK_LE(used, left_);
    chain_.Append(arena_->Commit(used));
    left_ -= used;
    start_ = at_ = arena_->Reserve(left_);
  }

  BufferArena* const arena_;
  size_t left_;
  char* start_;
  char* at_;
  BufferChain chain_;
  std::vector<TxnPart> parts_;
};

size_t SharedBytes(const std::vector<Buffer>& records) {
  size_t bytes = 0;
  for (const Buffer& record : records) {
    bytes += Shared(record) ? record.size() : 0;
  }
  return bytes;
}

// ---- Functions that measure and write the body of a response (all fields after the header).
template <class Result>
size_t RestSize(const Result& r) {
  return r.rest != nullptr ? r.rest->encoded_bytes() : 0;
}
size_t RangeBodySize(const mvcc::RangeResult& r) {
  return RecordsSize(field::range_response::kKvs, r.kvs) + RestSize(r) +
         VarintFieldSize(field::range_response::kMore, r.more) +
         VarintFieldSize(field::range_response::kCount, U(r.count));
}
void WriteRangeBody(FieldWriter& w, const mvcc::RangeResult& r) {
  w.Records(field::range_response::kKvs, r.kvs);
  w.Rest(field::range_response::kKvs, r.rest);
  w.Varint(field::range_response::kMore, r.more);
  w.Varint(field::range_response::kCount, U(r.count));
}

size_t PutBodySize(const mvcc::PutResult& r) {
  return r.prev_kv.empty() ? RestSize(r) : RecordSize(field::put_response::kPrevKv, r.prev_kv);
}
void WritePutBody(FieldWriter& w, const mvcc::PutResult& r) {
  if (!r.prev_kv.empty()) {
    w.Record(field::put_response::kPrevKv, r.prev_kv);
  }
  w.Rest(field::put_response::kPrevKv, r.rest);
}

size_t DeleteBodySize(const mvcc::DeleteResult& r) {
  return VarintFieldSize(field::delete_response::kDeleted, U(r.deleted)) +
         RecordsSize(field::delete_response::kPrevKvs, r.prev_kvs) + RestSize(r);
}
void WriteDeleteBody(FieldWriter& w, const mvcc::DeleteResult& r) {
  w.Varint(field::delete_response::kDeleted, U(r.deleted));
  w.Records(field::delete_response::kPrevKvs, r.prev_kvs);
  w.Rest(field::delete_response::kPrevKvs, r.rest);
}

// Computes the sizes of all messages nested in a TxnResponse in one pass. Next() then returns them
// in the order in which WriteTxnBody() needs them.
class TxnSizes {
 public:
  // Returns the size of the TxnResponse without its header, and records the size of each operation.
  size_t Body(const mvcc::TxnResult& r) {
    size_t size = VarintFieldSize(field::txn_response::kSucceeded, r.succeeded);
    for (const mvcc::OpResult& op : r.responses) {
      const size_t position = sizes_.size();
      sizes_.push_back(0);
      const size_t inner = std::visit([this](const auto& v) { return Op(v); }, op.result);
      sizes_[position] = inner;
      // Each result is wrapped in a ResponseOp, which is a field of the TxnResponse. Each of the
      // two levels adds a one-byte tag and a length.
      const size_t response_op = 1 + VarintSize(inner) + inner;
      size += 1 + VarintSize(response_op) + response_op;
    }
    return size;
  }
  size_t Next() { return sizes_[next_++]; }
  // Returns how many bytes of the response are not copied by the encoder. These are large
  // key-values, which are appended by reference, and ranges that are streamed later.
  size_t shared() const { return shared_; }

 private:
  static size_t OpHeader(int64_t revision) { return HeaderFieldSize({.revision = revision}); }
  size_t Op(const mvcc::RangeResult& r) {
    shared_ += SharedBytes(r.kvs) + RestSize(r);
    return OpHeader(r.revision) + RangeBodySize(r);
  }
  size_t Op(const mvcc::PutResult& r) {
    shared_ += Shared(r.prev_kv) ? r.prev_kv.size() : RestSize(r);
    return OpHeader(r.revision) + PutBodySize(r);
  }
  size_t Op(const mvcc::DeleteResult& r) {
    shared_ += SharedBytes(r.prev_kvs) + RestSize(r);
    return OpHeader(r.revision) + DeleteBodySize(r);
  }
  size_t Op(const std::unique_ptr<mvcc::TxnResult>& r) { return HeaderFieldSize({}) + Body(*r); }

  std::vector<size_t> sizes_;
  size_t next_ = 0;
  size_t shared_ = 0;
};

void WriteTxnBody(FieldWriter& w, const mvcc::TxnResult& r, TxnSizes& sizes);

struct OpWriter {
  FieldWriter& w;
  TxnSizes& sizes;
  void operator()(const mvcc::RangeResult& r) const {
    w.PutFullHeader({.revision = r.revision});
    WriteRangeBody(w, r);
  }
  void operator()(const mvcc::PutResult& r) const {
    w.PutFullHeader({.revision = r.revision});
    WritePutBody(w, r);
  }
  void operator()(const mvcc::DeleteResult& r) const {
    w.PutFullHeader({.revision = r.revision});
    WriteDeleteBody(w, r);
  }
  void operator()(const std::unique_ptr<mvcc::TxnResult>& r) const {
    w.PutFullHeader({});
    WriteTxnBody(w, *r, sizes);
  }
};

void WriteTxnBody(FieldWriter& w, const mvcc::TxnResult& r, TxnSizes& sizes) {
  w.Varint(field::txn_response::kSucceeded, r.succeeded);
  for (const mvcc::OpResult& op : r.responses) {
    const size_t inner = sizes.Next();
    w.Head(field::txn_response::kResponses, 1 + VarintSize(inner) + inner);
    w.Head(static_cast<uint32_t>(op.result.index()) + field::op::kRange, inner);
    std::visit(OpWriter{w, sizes}, op.result);
  }
}

}  // namespace

BufferChain EncodeHeaderOnly(const ResponseHeader& header, BufferArena* arena) {
  return BufferChain(EncodeRangeHead(header, arena));
}

BufferChain EncodeRange(const ResponseHeader& header,
                        const mvcc::RangeResult& result,
                        BufferArena* arena) {
  FieldWriter w(HeaderFieldSize(header) + RangeBodySize(result), SharedBytes(result.kvs), arena);
  w.PutFullHeader(header);
  WriteRangeBody(w, result);
  return std::move(w).Finish();
}

BufferChain EncodePut(const ResponseHeader& header,
                      const mvcc::PutResult& result,
                      BufferArena* arena) {
  FieldWriter w(HeaderFieldSize(header) + PutBodySize(result),
                Shared(result.prev_kv) ? result.prev_kv.size() : 0, arena);
  w.PutFullHeader(header);
  WritePutBody(w, result);
  return std::move(w).Finish();
}

BufferChain EncodeDelete(const ResponseHeader& header,
                         const mvcc::DeleteResult& result,
                         BufferArena* arena) {
  return std::move(EncodeDeleteParts(header, result, arena).parts.front().bytes);
}

TxnParts EncodeDeleteParts(const ResponseHeader& header,
                           const mvcc::DeleteResult& result,
                           BufferArena* arena) {
  const size_t size = HeaderFieldSize(header) + DeleteBodySize(result);
  FieldWriter w(size, SharedBytes(result.prev_kvs) + RestSize(result), arena);
  w.PutFullHeader(header);
  WriteDeleteBody(w, result);
  return {size, std::move(w).FinishParts()};
}

TxnParts EncodeTxnParts(const ResponseHeader& header,
                        const mvcc::TxnResult& result,
                        BufferArena* arena) {
  TxnSizes sizes;
  const size_t size = HeaderFieldSize(header) + sizes.Body(result);
  FieldWriter w(size, sizes.shared(), arena);
  w.PutFullHeader(header);
  WriteTxnBody(w, result, sizes);
  return {size, std::move(w).FinishParts()};
}

Buffer EncodeRangeHead(const ResponseHeader& header, BufferArena* arena) {
  const size_t size = HeaderFieldSize(header);
  PutHeaderField(arena->Reserve(size), header);
  return arena->Commit(size);
}

Buffer EncodeRangeTail(bool more, int64_t count, BufferArena* arena) {
  const size_t size = VarintFieldSize(field::range_response::kMore, more) +
                      VarintFieldSize(field::range_response::kCount, U(count));
  char* at = PutVarintField(arena->Reserve(size), field::range_response::kMore, more);
  PutVarintField(at, field::range_response::kCount, U(count));
  return arena->Commit(size);
}

BufferChain WrapRangeStream(BufferChain range_response, BufferArena* arena) {
  const size_t length = range_response.size();
  const size_t size = 1 + VarintSize(length);
  PutBytesHead(arena->Reserve(size), field::range_stream_response::kRangeResponse, length);
  range_response.Prepend(arena->Commit(size));
  return range_response;
}

BufferChain EncodeLease(const ResponseHeader& header,
                        LeaseId id,
                        int64_t ttl_s,
                        BufferArena* arena) {
  const size_t size = HeaderFieldSize(header) +
                      VarintFieldSize(field::lease_response::kId, U(id.value())) +
                      VarintFieldSize(field::lease_response::kTtl, U(ttl_s));
  char* at = PutHeaderField(arena->Reserve(size), header);
  at = PutVarintField(at, field::lease_response::kId, U(id.value()));
  PutVarintField(at, field::lease_response::kTtl, U(ttl_s));
  return BufferChain(arena->Commit(size));
}

}  // namespace mainstay::api
