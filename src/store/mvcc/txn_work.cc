#include "store/mvcc/txn_work.h"

#include <algorithm>

namespace mainstay::mvcc {

namespace {

// This leaves room for 128 operations on values of 1.5 MiB, which are etcd's default limits.
constexpr int64_t kWorkBytesMax = 256 << 20;
// Visiting a key in the index, and finding a value, take about as long as reading this many bytes.
constexpr int64_t kKeyVisitBytes = 64;
constexpr int64_t kValueLookupBytes = 1024;

int64_t WorkOfValues(const Usage& usage) {
  return usage.live_bytes + usage.keys * kValueLookupBytes;
}

TxnWork WorkOfBranch(const ReadView& view, const std::vector<Op>& ops) {
  TxnWork work;
  for (const Op& op : ops) {
    if (const auto* range = std::get_if<RangeRequest>(&op.request)) {
      if (!range->range_end.empty() &&
          (range->sorts() || range->has_filters() || range->limit > 0 || range->revision > 0)) {
        ++work.scans;
      }
    } else if (const auto* put = std::get_if<PutRequest>(&op.request);
               put != nullptr && put->ignore_value) {
      ++work.lookups;
      work.bytes += WorkOfValues(view.UsageOf({put->key, {}}));
    } else if (const auto* txn = std::get_if<std::unique_ptr<TxnRequest>>(&op.request)) {
      const TxnWork nested = EstimateWork(view, **txn);
      work.scans += nested.scans;
      work.lookups += nested.lookups;
      work.bytes += nested.bytes;
    }
  }
  return work;
}

}  // namespace

TxnWork EstimateWork(const ReadView& view, const TxnRequest& txn) {
  const TxnWork success = WorkOfBranch(view, txn.success);
  const TxnWork failure = WorkOfBranch(view, txn.failure);
  TxnWork work{.scans = std::max(success.scans, failure.scans),
               .lookups = std::max(success.lookups, failure.lookups),
               .bytes = std::max(success.bytes, failure.bytes)};
  for (const Compare& compare : txn.compare) {
    const KeyRange range{compare.key, compare.range_end};
    const bool reads_values = compare.target == CompareTarget::kValue;
    if (reads_values || !range.single()) {
      const Usage usage = view.UsageOf(range);
      work.scans += range.single() ? 0U : 1U;
      ++work.lookups;
      work.bytes += reads_values ? WorkOfValues(usage) : usage.keys * kKeyVisitBytes;
    }
  }
  return work;
}

int64_t WorkBytesMax(const ReadView& view) {
  return kWorkBytesMax + view.UsageOfPrefix("").keys * kKeyVisitBytes;
}

}  // namespace mainstay::mvcc
