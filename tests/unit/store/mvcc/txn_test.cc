// Tests the compares, the validation and the results of a transaction, and which of its reads are
// left to another thread.
#include "tests/unit/store/mvcc/range_fixture.h"

namespace mainstay::mvcc::ranges {
namespace {

using mvcc::Compare;  // Another file of this target has a function of that name.

std::unique_ptr<TxnRequest> Nest(std::vector<Compare> compare,
                                 std::vector<Op> success,
                                 std::vector<Op> failure = {}) {
  return std::make_unique<TxnRequest>(
      TxnRequest{std::move(compare), std::move(success), std::move(failure)});
}

template <class Result>
const Result& Response(const TxnResult& txn, size_t i) {
  return std::get<Result>(txn.responses.at(i).result);
}

// The key "k" has version 2, was created at revision 4 and modified at revision 6. The key "gone"
// is deleted.
class TxnStepsTest : public RangeFixture {
 protected:
  static constexpr Compare kTrue{.key = "k", .number = 2}, kFalse{.key = "k", .number = 1};

  TxnStepsTest() {
    Put("gone", "m");
    Delete("gone");
    Put("k", "first");
    Put("l", "m");
    Put("k", "m", kLease);
  }
  // Returns the operators for which `compare` holds.
  std::string Holds(Compare compare) {
    std::string out;
    int result = 0;
    for (const char* name : {"=", ">", "<", "!", "?"}) {  // The last operator is unknown.
      compare.result = static_cast<CompareResult>(result++);
      out += Txn(*Nest({compare}, {}))->succeeded ? name : "";
    }
    return out;
  }
};

TEST_F(TxnStepsTest, ACompareOrdersTheFieldOfTheKeyAgainstItsOperand) {
  const std::pair<CompareTarget, int64_t> fields[] = {{CompareTarget::kVersion, 2},
                                                      {CompareTarget::kCreate, 4},
                                                      {CompareTarget::kMod, 6},
                                                      {CompareTarget::kLease, kLease.value()}};
  for (const auto& [target, number] : fields) {
    EXPECT_EQ(Holds({.target = target, .key = "k", .number = number - 1}), ">!?");
    EXPECT_EQ(Holds({.target = target, .key = "k", .number = number}), "=?");
    EXPECT_EQ(Holds({.target = target, .key = "k", .number = number + 1}), "<!?");
  }
  EXPECT_EQ(Holds({.target = CompareTarget::kValue, .key = "k", .value = "l"}), ">!?");
  EXPECT_EQ(Holds({.target = CompareTarget::kValue, .key = "k", .value = "m"}), "=?");
  EXPECT_EQ(Holds({.target = CompareTarget::kValue, .key = "k", .value = "ma"}), "<!?");
  EXPECT_EQ(Holds({.target = static_cast<CompareTarget>(9), .key = "k", .number = 1}), "=?");
}

TEST_F(TxnStepsTest, AMissingKeyHasZeroForEachNumberAndFailsEveryCompareOfItsValue) {
  for (const std::string_view key : {"gone", "never"}) {
    EXPECT_EQ(Holds({.target = CompareTarget::kMod, .key = key}), "=?");
    EXPECT_EQ(Holds({.target = CompareTarget::kValue, .key = key}), "");
  }
}

TEST_F(TxnStepsTest, ACompareOfARangeMustHoldForEachKey) {
  EXPECT_EQ(Holds({.key = "a", .range_end = "z", .number = 0}), ">!?");
  EXPECT_EQ(Holds({.key = "a", .range_end = "z", .number = 1}), "?");
  EXPECT_EQ(Holds({.key = "a", .range_end = "z", .number = 2}), "?");
}

TEST_F(TxnStepsTest, EachNestedTxnOfTheChosenBranchChoosesItsOwn) {
  const auto choice = [](const Compare& compare) {
    return Nest({kTrue, compare}, Ops(RangeRequest{.key = "k"}),
                Ops(DeleteRangeRequest{.key = "never"}));
  };
  for (const bool succeeds : {true, false}) {
    const ErrorOr<TxnResult> result =
        Txn(*Nest({succeeds ? kTrue : kFalse}, Ops(choice(kTrue), choice(kFalse)),
                  Ops(choice(kFalse), choice(kTrue), PutRequest{.key = "new"})));
    EXPECT_EQ(result->succeeded, succeeds);
    ASSERT_EQ(result->responses.size(), succeeds ? 2u : 3u);
    for (const size_t i : {0u, 1u}) {
      const TxnResult& nested = *Response<std::unique_ptr<TxnResult>>(*result, i);
      EXPECT_EQ(nested.succeeded, succeeds == (i == 0));
      EXPECT_EQ(std::holds_alternative<RangeResult>(nested.responses.at(0).result),
                nested.succeeded);
    }
  }
}

TEST_F(TxnStepsTest, AnOperationIsValidatedWhereverItWouldRunAndNowhereElse) {
  Compact(4);
  const auto expect = [&](const auto& request, Error error) {
    const int64_t before = store_->revision();
    const RangeRequest valid{.key = "k"};
    EXPECT_EQ(Txn(*Nest({}, {}, Ops(request))).error(), Error::kOk);
    const Compare never{.key = "never", .number = 1};
    EXPECT_EQ(Txn(*Nest({never}, Ops(request))).error(), Error::kOk);
    EXPECT_EQ(Txn(*Nest({never}, {}, Ops(valid, request))).error(), error);
    EXPECT_EQ(Apply(Nest({}, Ops(valid)), Nest({}, Ops(request))).error(), error);
    EXPECT_TRUE(error == Error::kOk || store_->revision() == before);
  };
  expect(RangeRequest{.key = "k", .revision = 3}, Error::kCompacted);
  expect(RangeRequest{.key = "k", .revision = 4}, Error::kOk);
  expect(RangeRequest{.key = "k", .revision = 6}, Error::kOk);
  expect(RangeRequest{.key = "k", .revision = 7}, Error::kFutureRev);
  expect(PutRequest{.key = "k", .lease = LeaseId(18)}, Error::kLeaseNotFound);
  expect(PutRequest{.key = "k", .lease = kLease}, Error::kOk);
  expect(PutRequest{.key = "gone", .ignore_value = true}, Error::kKeyNotFound);
  expect(PutRequest{.key = "k", .ignore_value = true}, Error::kOk);
}

TEST_F(TxnStepsTest, AnUnreadableValueInvalidatesTheBatchEvenIfTheWrongBranchIsRejected) {
  LoseValues();
  const auto txn = Nest({{.target = CompareTarget::kValue, .key = "k", .value = "m"}}, {},
                        Ops(PutRequest{.key = "k", .lease = LeaseId(18)}));
  std::ignore = store_->Txn(*txn, context_);
  EXPECT_TRUE(absl::IsDataLoss(batch_.status()));
}

TEST_F(TxnStepsTest, EachRangeIsCounted) {
  ASSERT_TRUE(Apply(RangeRequest{.key = "k"}, Nest({}, Ops(RangeRequest{.key = "l"}))).ok());
  EXPECT_EQ(store_->DrainCounts().ranges, 2);
}

// The keys "a" to "d" have key-values of one size. The store is at revision 5.
class TxnDeferralTest : public RangeFixture {
 protected:
  TxnDeferralTest() {
    for (const std::string_view key : {"a", "b", "c", "d"}) {
      Put(key, std::string(100, 'v'));
    }
    record_bytes_ = store_->View().Get("a", 2)->size();
  }
  void SetLimits(int64_t keys, uint64_t bytes) {
    options_.txn_read_keys_max = keys;
    options_.txn_read_bytes_max = bytes;
    Reopen();
  }
  static bool IsDeferred(const TxnResult& txn, size_t i) {
    return Response<RangeResult>(txn, i).deferred != nullptr;
  }
  bool Defers(const RangeRequest& request) { return IsDeferred(*Apply(request), 0); }

  uint64_t record_bytes_ = 0;
};

TEST_F(TxnDeferralTest, ARangeThatMayVisitTooManyKeysIsDeferred) {
  SetLimits(3, 1 << 20);
  EXPECT_FALSE(Defers({.key = "a", .range_end = "d"}));
  EXPECT_TRUE(Defers({.key = "a", .range_end = "e"}));
  EXPECT_FALSE(Defers({.key = "a", .range_end = "e", .count_only = true}));
  EXPECT_FALSE(Defers({.key = "a", .range_end = "e", .limit = 3}));
  EXPECT_TRUE(Defers({.key = "a", .range_end = "e", .limit = 4}));
  EXPECT_TRUE(Defers({.key = "a", .range_end = "e", .limit = 1, .min_mod_revision = 1}));
  EXPECT_TRUE(Defers({.key = "a", .range_end = "e", .limit = 1, .sort_target = SortTarget::kMod}));
}

TEST_F(TxnDeferralTest, ARangeOfUnknownCostIsDeferredUnlessItIsASingleKey) {
  EXPECT_FALSE(Defers({.key = "a", .range_end = "b", .revision = 5}));
  EXPECT_TRUE(Defers({.key = "a", .range_end = "b", .revision = 4}));
  EXPECT_TRUE(Defers({.key = "a", .range_end = "b", .sort_target = SortTarget::kValue}));
  EXPECT_FALSE(Defers({.key = "a", .revision = 4, .sort_target = SortTarget::kValue}));
}

TEST_F(TxnDeferralTest, TheRangesOfATxnShareOneLimitOfBytes) {
  SetLimits(64, 2 * record_bytes_);
  const RangeRequest one{.key = "a"}, two{.key = "a", .range_end = "c"};
  const ErrorOr<TxnResult> result = Apply(one, two, one, one);
  EXPECT_FALSE(IsDeferred(*result, 0));
  EXPECT_TRUE(IsDeferred(*result, 1));
  EXPECT_FALSE(IsDeferred(*result, 2));
  EXPECT_TRUE(IsDeferred(*result, 3));
  EXPECT_EQ(result->record_bytes, 2 * record_bytes_);
  EXPECT_EQ(result->deferred_bytes, store_->View().UsageOf({"a", "c"}).bytes());

  EXPECT_FALSE(Defers({.key = "a", .range_end = "e", .keys_only = true}));
}

TEST_F(TxnDeferralTest, ARangeThatReturnsNoKeyIsAnsweredBeyondTheLimitOfBytes) {
  SetLimits(64, 10);
  const ErrorOr<TxnResult> result =
      Apply(PutRequest{.key = "a", .prev_kv = true}, RangeRequest{.key = "never"});
  EXPECT_EQ(result->record_bytes, record_bytes_);
  EXPECT_FALSE(IsDeferred(*result, 1));
}

TEST_F(TxnDeferralTest, ThePreviousValuesOfADeleteAreDeferredIfTheyExceedTheRestOfTheLimit) {
  const auto two_keys = static_cast<uint64_t>(store_->View().UsageOf({"b", "d"}).live_bytes);
  for (const bool fits : {true, false}) {
    SetLimits(64, record_bytes_ + two_keys - (fits ? 0 : 1));
    const ErrorOr<TxnResult> result =
        Apply(RangeRequest{.key = "a"}, DeleteRangeRequest{"b", "d", /*prev_kv=*/true});
    const DeleteResult& deleted = Response<DeleteResult>(*result, 1);
    EXPECT_EQ(deleted.deferred == nullptr, fits);
    EXPECT_EQ(deleted.prev_kvs.size(), fits ? 2u : 0u);
    Put("b", std::string(100, 'v'));
    Put("c", std::string(100, 'v'));
  }
}

TEST_F(TxnDeferralTest, ADeferredRangeOutlivesItsRequestAndSeesOnlyTheWritesBeforeIt) {
  SetLimits(1, 1 << 20);
  std::string key = "b", end = "d";
  const ErrorOr<TxnResult> result = Apply(
      PutRequest{.key = "b1"}, RangeRequest{.key = key, .range_end = end}, PutRequest{.key = "b2"});
  key[0] = 'a';
  end[0] = 'z';
  ASSERT_TRUE(IsDeferred(*result, 1));
  RangeCursor cursor = Response<RangeResult>(*result, 1).deferred->Open().value();
  std::string keys;
  for (const Buffer& kv : Drain(cursor).kvs) {
    Record record;
    ASSERT_TRUE(DecodeRecord(kv.view(), &record));
    keys += std::string(record.key) + " ";
  }
  EXPECT_EQ(keys, "b b1 c ");
  EXPECT_EQ(cursor.count(), 3);
}

}  // namespace
}  // namespace mainstay::mvcc::ranges
