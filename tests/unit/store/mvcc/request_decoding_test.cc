// Tests the decoding of requests, and the functions that classify requests and measure results. The
// field numbers are those of etcd's rpc.proto.
#include <gtest/gtest.h>

#include <array>
#include <string>

#include "base/common/coding.h"
#include "store/mvcc/request.h"
#include "store/mvcc/store.h"

namespace mainstay::mvcc::decoding {
namespace {

using mvcc::Compare;  // Another file of this target has a function of that name.

// Encodes a varint field, even if it is 0.
std::string Int(uint32_t field, int64_t value) {
  std::string out;
  AppendVarint(&out, VarintTag(field));
  AppendVarint(&out, static_cast<uint64_t>(value));
  return out;
}
std::string Bytes(uint32_t field, std::string_view bytes) {
  std::string out;
  AppendBytesField(&out, field, bytes);
  return out;
}

// These functions encode the fields of a TxnRequest.
std::string If(std::string_view compare) {
  return Bytes(1, compare);
}
std::string Then(std::string_view op) {
  return Bytes(2, op);
}
std::string Else(std::string_view op) {
  return Bytes(3, op);
}

// These functions encode a RequestOp. `more` holds further fields of its request.
std::string RangeOp(std::string_view key, const std::string& more = "") {
  return Bytes(1, Bytes(1, key) + more);
}
std::string PutOp(std::string_view key, const std::string& more = "") {
  return Bytes(2, Bytes(1, key) + more);
}
std::string DeleteOp(std::string_view key, std::string_view end = "") {
  return Bytes(3, Bytes(1, key) + Bytes(2, end));
}
std::string TxnOp(std::string_view txn) {
  return Bytes(4, txn);
}

// A decoded transaction, together with the bytes that it points into.
struct Decoded {
  explicit Decoded(std::string bytes) : wire(std::move(bytes)) {
    EXPECT_TRUE(DecodeTxn(wire, &txn));
  }
  const std::string wire;
  TxnRequest txn;
};

Error Check(std::string wire, size_t ops_max = 128) {
  return CheckTxn(Decoded(std::move(wire)).txn, ops_max);
}

TEST(RequestDecodingTest, ARangeHasTheNumbersThatTheClientSent) {
  const std::string wire = Bytes(1, "a") + Bytes(2, "b") + Int(3, 30) + Int(4, -40) + Int(5, 2) +
                           Int(6, 4) + Int(10, 100) + Int(11, 110) + Int(12, 120) + Int(13, 130);
  RangeRequest range;
  ASSERT_TRUE(DecodeRange(wire, &range));
  EXPECT_EQ(range.key, "a");
  EXPECT_EQ(range.range_end, "b");
  EXPECT_EQ(range.limit, 30);
  EXPECT_EQ(range.revision, -40);
  EXPECT_EQ(range.sort_order, SortOrder::kDescend);
  EXPECT_EQ(range.sort_target, SortTarget::kValue);
  EXPECT_EQ(range.min_mod_revision, 100);
  EXPECT_EQ(range.max_mod_revision, 110);
  EXPECT_EQ(range.min_create_revision, 120);
  EXPECT_EQ(range.max_create_revision, 130);
}

template <class Request>
void ExpectFlag(bool (*decode)(std::string_view, Request*), uint32_t field, bool Request::* flag) {
  Request request;
  for (const int value : {1, 0, 256}) {
    ASSERT_TRUE(decode(Int(field, value), &request));
    EXPECT_EQ(request.*flag, value != 0) << "field " << field;
  }
}

TEST(RequestDecodingTest, AnyNumberButZeroSetsAFlag) {
  ExpectFlag(DecodeRange, 7, &RangeRequest::serializable);
  ExpectFlag(DecodeRange, 8, &RangeRequest::keys_only);
  ExpectFlag(DecodeRange, 9, &RangeRequest::count_only);
  ExpectFlag(DecodePut, 4, &PutRequest::prev_kv);
  ExpectFlag(DecodePut, 5, &PutRequest::ignore_value);
  ExpectFlag(DecodePut, 6, &PutRequest::ignore_lease);
  ExpectFlag(DecodeDeleteRange, 3, &DeleteRangeRequest::prev_kv);
}

TEST(RequestDecodingTest, ATxnHasItsComparesAndTheOperationsOfEachBranch) {
  const Decoded decoded(If(Int(1, 3) + Bytes(3, "c") + Bytes(64, "d")) + Then(RangeOp("r")) +
                        Else(DeleteOp("x", "y")) + Then(PutOp("p", Int(3, 17))));
  const TxnRequest& txn = decoded.txn;
  ASSERT_EQ(txn.compare.size(), 1u);
  EXPECT_EQ(txn.compare[0].result, CompareResult::kNotEqual);
  EXPECT_EQ(txn.compare[0].key, "c");
  EXPECT_EQ(txn.compare[0].range_end, "d");
  EXPECT_EQ(std::get<RangeRequest>(txn.success.at(0).request).key, "r");
  EXPECT_EQ(std::get<PutRequest>(txn.success.at(1).request).lease, LeaseId(17));
  EXPECT_EQ(std::get<DeleteRangeRequest>(txn.failure.at(0).request).range_end, "y");
}

TEST(RequestDecodingTest, ACompareUsesItsLastOperandIfThatFitsTheTarget) {
  // The operands are the fields 4 to 8, in the order of the targets.
  constexpr uint32_t kTargets = 5, kValue = 3;
  const auto operand = [](uint32_t target, int number) {
    return target == kValue ? Bytes(7, std::to_string(number)) : Int(4 + target, number);
  };
  for (uint32_t target = 0; target < kTargets; ++target) {
    for (uint32_t first = 0; first < kTargets; ++first) {
      for (uint32_t last = 0; last < kTargets; ++last) {
        const Decoded decoded(If(operand(first, 11) + operand(last, 22) + Int(2, target)));
        SCOPED_TRACE(Hex(decoded.wire));
        const Compare& compare = decoded.txn.compare.at(0);
        ASSERT_EQ(compare.target, static_cast<CompareTarget>(target));
        ASSERT_EQ(compare.number, last == target && target != kValue ? 22 : 0);
        ASSERT_EQ(compare.value, last == target && target == kValue ? "22" : "");
      }
    }
  }
}

TEST(RequestDecodingTest, ARepeatedRequestOfAnOperationIsMergedUnlessItsTypeDiffers) {
  const Decoded decoded(Then(PutOp("a", Bytes(2, "v")) + PutOp("b")) +
                        Then(PutOp("a", Bytes(2, "v")) + RangeOp("r") + PutOp("b")) +
                        Then(TxnOp(Then(PutOp("a"))) + TxnOp(Then(PutOp("b")))));
  const std::vector<Op>& ops = decoded.txn.success;
  EXPECT_EQ(std::get<PutRequest>(ops.at(0).request).key, "b");
  EXPECT_EQ(std::get<PutRequest>(ops.at(0).request).value, "v");
  EXPECT_EQ(std::get<PutRequest>(ops.at(1).request).value, "");
  EXPECT_EQ(std::get<std::unique_ptr<TxnRequest>>(ops.at(2).request)->success.size(), 2u);
}

TEST(RequestDecodingTest, UnknownFieldsOfATxnAreSkipped) {
  const Decoded decoded(Bytes(9, "\xff") + Int(2, 1) + Then(Bytes(9, "\xff") + PutOp("a")));
  EXPECT_EQ(decoded.txn.success.size(), 1u);
  EXPECT_TRUE(decoded.txn.failure.empty());
}

TEST(RequestDecodingTest, ATxnIsMalformedIfAnyPartIs) {
  const std::string cut = "\x08";  // A tag without its value.
  for (const std::string& wire :
       {cut, If(cut), Then(cut), Else(cut), Then(Bytes(1, cut)), Then(Bytes(2, cut)),
        Then(Bytes(3, cut)), Then(TxnOp(cut)), Else(TxnOp(If(cut)))}) {
    TxnRequest txn;
    EXPECT_FALSE(DecodeTxn(wire, &txn)) << Hex(wire);
  }
}

TEST(RequestDecodingTest, NestingIsLimitedWhateverTheNumberOfOperationsMayBe) {
  std::string wire;
  for (int depth = 0; depth < kTxnDepthMax; ++depth) {
    wire = Then(TxnOp(wire));
  }
  EXPECT_EQ(Check(wire, 1'000'000), Error::kOk);
  EXPECT_EQ(Check(Then(TxnOp(wire)), 1'000'000), Error::kTooManyOps);
}

TEST(RequestDecodingTest, ARecordHasEtcdsFields) {
  const std::string wire =
      Bytes(1, "k") + Int(2, 20) + Int(3, 30) + Int(4, 40) + Bytes(5, "v") + Int(6, -60);
  Record record;
  ASSERT_TRUE(DecodeRecord(wire, &record));
  EXPECT_EQ(record.mod_revision, 30);
  EXPECT_EQ(record.lease, LeaseId(-60));
  std::string encoded(EncodedSize(record), '\0');
  EncodeRecord(record, encoded.data());
  EXPECT_EQ(encoded, wire);
}

TEST(DecodedTxnTest, EveryOperationIsCheckedAndNotOnlyTheFirst) {
  const std::string valid = If(Bytes(3, "k")) + Then(PutOp("k", Bytes(2, "v") + Int(3, 17)));
  EXPECT_EQ(Check(valid), Error::kOk);
  EXPECT_EQ(Check(valid + Then(PutOp(""))), Error::kEmptyKey);
  EXPECT_EQ(Check(valid + Else("")), Error::kKeyNotFound);
}

TEST(DecodedTxnTest, ADeleteOfAnEmptyRangeNeitherCausesNorHidesADuplicateKey) {
  for (const std::string_view end : {"a", "c"}) {
    const std::string rest = Then(DeleteOp("c", end)) + Then(PutOp("c"));
    EXPECT_EQ(Check(rest), Error::kOk);
    EXPECT_EQ(Check(Then(DeleteOp("c")) + rest), Error::kDuplicateKey);
  }
}

TEST(DecodedTxnTest, APutMayKeepItsValueOnlyBelowAllOpenEndedDeletes) {
  const auto from = [](std::string_view key) { return Then(DeleteOp(key, {"\0", 1})); };
  const auto keep = [](std::string_view key) { return Then(PutOp(key, Int(5, 1))); };
  for (const std::string& deletes : {from("b") + from("d"), from("d") + from("b")}) {
    EXPECT_EQ(Check(deletes + keep("a")), Error::kOk);
    EXPECT_EQ(Check(deletes + keep("c")), Error::kDuplicateKey);
  }
  EXPECT_EQ(Check(Then(DeleteOp("a", "b")) + keep("c")), Error::kOk);
}

TEST(DecodedTxnTest, IsClassifiedByTheOperationsOfBothBranches) {
  const std::string local = RangeOp("k", Int(7, 1));
  const struct {
    std::string wire;
    size_t ops;
    bool read_only, serializable;
  } cases[] = {
      {"", 0, true, true},
      {If("") + Then(local) + Else(local), 3, true, true},
      {Then(local) + Else(RangeOp("k")), 2, true, false},
      {Then(local) + Then(PutOp("k")), 2, false, false},
      {Then(local) + Else(DeleteOp("k")), 2, false, false},
      {Else(TxnOp(If("") + Then(local) + Else(TxnOp(Then(local))))), 5, false, false},
  };
  for (const auto& c : cases) {
    const Decoded decoded(c.wire);
    SCOPED_TRACE(Hex(c.wire));
    EXPECT_EQ(CountOps(decoded.txn), c.ops);
    EXPECT_EQ(IsReadOnly(decoded.txn), c.read_only);
    EXPECT_EQ(IsSerializable(decoded.txn), c.serializable);
  }
}

template <class Result>
TxnResult TxnWith(Result result) {
  TxnResult txn;
  txn.responses.emplace_back().result = std::move(result);
  return txn;
}

// Returns the memory of a range, a put, a delete and a nested put that each hold these parts.
std::array<size_t, 4> MemoryOfEach(const Buffer& record,
                                   const std::shared_ptr<const DeferredRange>& unread) {
  const PutResult put{.prev_kv = record, .deferred = unread};
  return {MemoryOf(TxnWith(RangeResult{.kvs = {record}, .deferred = unread})), MemoryOf(put),
          MemoryOf(DeleteResult{.prev_kvs = {record}, .deferred = unread}),
          MemoryOf(TxnWith(std::make_unique<TxnResult>(TxnWith(put))))};
}

TEST(ResultMemoryTest, CoversTheRecordsAndALittleMore) {
  const Buffer record = Buffer::Copy(std::string(10'000, 'v'));
  for (const size_t bytes : MemoryOfEach(record, nullptr)) {
    EXPECT_GE(bytes, record.size() + sizeof(Buffer) + sizeof(OpResult));
    EXPECT_LE(bytes, record.size() + 1000);
  }
}

TEST(ResultMemoryTest, CoversTheCursorOfAnUnreadRange) {
  for (const size_t bytes : MemoryOfEach({}, std::make_shared<DeferredRange>())) {
    EXPECT_GE(bytes, 2000u);
    EXPECT_LE(bytes, 4000u);
  }
}

}  // namespace
}  // namespace mainstay::mvcc::decoding
