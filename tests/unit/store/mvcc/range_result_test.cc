// Tests that a range request has the same result as in a simple model of etcd, whether a view, a
// waiting cursor or a write transaction executes it.
#include <algorithm>
#include <map>

#include "tests/unit/store/mvcc/range_fixture.h"

namespace mainstay::mvcc::ranges {
namespace {

std::string Text(const Record& r) {
  return std::string(r.key) + "=" + std::string(r.value) + " created " +
         std::to_string(r.create_revision) + " modified " + std::to_string(r.mod_revision) +
         " version " + std::to_string(r.version) + " lease " + std::to_string(r.lease.value()) +
         "\n";
}

bool Within(int64_t revision, int64_t min, int64_t max) {
  return revision >= min && (max == 0 || revision <= max);
}

bool Less(SortTarget target, const Record& a, const Record& b) {
  switch (target) {
    case SortTarget::kVersion:
      return a.version < b.version;
    case SortTarget::kCreate:
      return a.create_revision < b.create_revision;
    case SortTarget::kMod:
      return a.mod_revision < b.mod_revision;
    case SortTarget::kValue:
      return a.value < b.value;
    default:
      return a.key < b.key;
  }
}

class RangeResultTest : public RangeFixture {
 protected:
  // Each sort target gives these keys another order, and their versions and values have ties.
  RangeResultTest() {
    for (const std::string_view write : {"d2", "b9", "e1", "a2", "f5", "b3", "c1", "d2", "b7"}) {
      const std::string_view key = write.substr(0, 1), value = write.substr(1);
      const LeaseId lease = key == "b" ? kLease : LeaseId();
      Put(key, value, lease);
      Record& record = NextState()[key];
      const int64_t now = store_->revision();
      const int64_t created = record.version > 0 ? record.create_revision : now;
      record = {key, value, created, now, record.version + 1, lease};
    }
    Delete("e");
    NextState().erase("e");
  }

  void ExpectModelResult(const RangeRequest& request) {
    const RangeResult read = *store_->View().Range(request).value();
    ExpectSame(request, read, "a view");

    RangeCursor waiting = Open(request);
    ASSERT_TRUE(waiting.Detach().ok());
    ExpectSame(request, Drain(waiting, 30), "a cursor");

    const ErrorOr<TxnResult> txn = Apply(request);
    const RangeResult& inside = std::get<RangeResult>(txn->responses.at(0).result);
    if (inside.deferred != nullptr) {
      RangeCursor later = inside.deferred->Open().value();
      ExpectSame(request, Drain(later), "a deferred range");
    } else {
      ExpectSame(request, inside, "a transaction");
    }
  }

  static constexpr int64_t kOldRevision = 7;

 private:
  using State = std::map<std::string_view, Record>;
  State& NextState() { return states_.emplace_back(State(states_.back())); }

  // Returns the keys of the range, before any filter.
  std::vector<Record> InRange(const RangeRequest& r) const {
    std::vector<Record> out;
    const State& state = r.revision > 0 ? states_[static_cast<size_t>(r.revision)] : states_.back();
    for (const auto& [key, record] : state) {
      const bool before_end = r.range_end == kOpenEnd || key < r.range_end;
      if (r.range_end.empty() ? key == r.key : key >= r.key && before_end) {
        out.push_back(record);
      }
    }
    return out;
  }

  void ExpectSame(const RangeRequest& r, const RangeResult& result, const char* reader) const {
    std::vector<Record> records = InRange(r);
    EXPECT_EQ(result.count, std::ssize(records)) << reader;
    EXPECT_EQ(result.revision, std::ssize(states_) - 1) << reader;
    std::erase_if(records, [&r](const Record& record) {
      return r.count_only || !Within(record.mod_revision, r.min_mod_revision, r.max_mod_revision) ||
             !Within(record.create_revision, r.min_create_revision, r.max_create_revision);
    });
    std::stable_sort(records.begin(), records.end(), [&r](const Record& a, const Record& b) {
      return r.sort_order == SortOrder::kDescend ? Less(r.sort_target, b, a)
                                                 : Less(r.sort_target, a, b);
    });
    const bool more = r.limit > 0 && std::ssize(records) > r.limit;
    EXPECT_EQ(result.more, more) << reader;
    records.resize(more ? static_cast<size_t>(r.limit) : records.size());

    std::string expected, actual;
    for (Record& record : records) {
      record.value = r.keys_only ? "" : record.value;
      expected += Text(record);
    }
    for (const Buffer& kv : result.kvs) {
      Record record;
      EXPECT_TRUE(DecodeRecord(kv.view(), &record));
      actual += Text(record);
    }
    EXPECT_EQ(actual, expected) << reader;
  }

  std::vector<State> states_{2};  // The keys at each revision.
};

TEST_F(RangeResultTest, HasTheKeysBetweenItsBoundsAtItsRevision) {
  const KeyRange bounds[] = {{"b", ""},  {"e", ""},  {"x", ""},       {"b", "d"},
                             {"d", "b"}, {"a", "z"}, {"b", kOpenEnd}, {"x", kOpenEnd}};
  for (const auto& [key, end] : bounds) {
    for (const int64_t revision : {int64_t{0}, kOldRevision}) {
      for (const SortOrder order : {SortOrder::kNone, SortOrder::kDescend}) {
        SCOPED_TRACE(testing::Message() << key << " to " << end << " at " << revision);
        RangeRequest request{.key = key, .range_end = end, .revision = revision};
        request.sort_order = order;
        ExpectModelResult(request);
        request.keys_only = true;
        ExpectModelResult(request);
        request.count_only = true;
        ExpectModelResult(request);
      }
    }
  }
}

TEST_F(RangeResultTest, SaysMoreOnlyIfTheLimitHasCutOffAKey) {
  for (int64_t limit = -1; limit <= 6; ++limit) {
    SCOPED_TRACE(limit);
    ExpectModelResult({.key = "a", .range_end = "z", .limit = limit});
    ExpectModelResult({.key = "a", .range_end = "z", .limit = limit, .count_only = true});
    ExpectModelResult({.key = "a", .range_end = "z", .limit = limit, .min_mod_revision = 6});
  }
}

TEST_F(RangeResultTest, FiltersIncludeTheirBounds) {
  for (const auto filter :
       {&RangeRequest::min_mod_revision, &RangeRequest::max_mod_revision,
        &RangeRequest::min_create_revision, &RangeRequest::max_create_revision}) {
    for (int64_t bound = -1; bound <= store_->revision(); ++bound) {
      SCOPED_TRACE(bound);
      RangeRequest request{.key = "a", .range_end = "z"};
      request.*filter = bound;
      ExpectModelResult(request);
    }
  }
}

TEST_F(RangeResultTest, IsSortedBeforeTheLimitAppliesAndKeepsTiesInKeyOrder) {
  for (int target = 0; target <= 4; ++target) {
    for (int order = 0; order <= 2; ++order) {
      SCOPED_TRACE(testing::Message() << "target " << target << ", order " << order);
      RangeRequest request{.key = "a", .range_end = "z"};
      request.sort_target = static_cast<SortTarget>(target);
      request.sort_order = static_cast<SortOrder>(order);
      ExpectModelResult(request);
      request.limit = 2;
      request.revision = kOldRevision;
      ExpectModelResult(request);
    }
  }
}

TEST_F(RangeResultTest, AnUnreadableRevisionIsAnErrorForTheClient) {
  Compact(kOldRevision);
  const auto error = [&](int64_t revision) {
    return store_->View().Range({.key = "a", .revision = revision}).value().error();
  };
  EXPECT_EQ(error(kOldRevision - 1), Error::kCompacted);
  EXPECT_EQ(error(kOldRevision), Error::kOk);
  EXPECT_EQ(error(store_->revision() + 1), Error::kFutureRev);
}

}  // namespace
}  // namespace mainstay::mvcc::ranges
