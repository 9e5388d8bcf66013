#include "api/etcd/read_txn.h"

#include <algorithm>
#include <compare>
#include <utility>

#include "api/etcd/txn_response.h"

namespace mainstay::api {
namespace {

// An event loop runs a transaction only if it has at most this many ranges of several keys.
constexpr int kInlineRangesMax = 8;

// Returns the range that `compare` has to read. Values are read only for a comparison of values.
mvcc::RangeRequest CompareRange(const mvcc::Compare& compare) {
  mvcc::RangeRequest range;
  range.key = compare.key;
  range.range_end = compare.range_end;
  range.keys_only = compare.target != mvcc::CompareTarget::kValue;
  return range;
}

// Calls `visit` for each range that `txn` may read.
void ForEachRead(const mvcc::TxnRequest& txn,
                 absl::FunctionRef<void(const mvcc::RangeRequest&)> visit) {
  for (const mvcc::Compare& compare : txn.compare) {
    visit(CompareRange(compare));
  }
  mvcc::ForEachOp<mvcc::RangeRequest>(txn, visit);
}

bool Matches(mvcc::CompareResult wanted, std::strong_ordering found) {
  switch (wanted) {
    case mvcc::CompareResult::kEqual:
      return found == 0;
    case mvcc::CompareResult::kGreater:
      return found > 0;
    case mvcc::CompareResult::kLess:
      return found < 0;
    case mvcc::CompareResult::kNotEqual:
      return found != 0;
  }
  return true;  // As in etcd, a comparison with an unknown operator succeeds.
}

std::strong_ordering Order(const mvcc::Compare& compare, const mvcc::Record& record) {
  switch (compare.target) {
    case mvcc::CompareTarget::kVersion:
      return record.version <=> compare.number;
    case mvcc::CompareTarget::kCreate:
      return record.create_revision <=> compare.number;
    case mvcc::CompareTarget::kMod:
      return record.mod_revision <=> compare.number;
    case mvcc::CompareTarget::kLease:
      return record.lease.value() <=> compare.number;
    case mvcc::CompareTarget::kValue:
      return record.value <=> compare.value;
  }
  return std::strong_ordering::equal;  // As in etcd, an unknown target compares as equal.
}

}  // namespace

bool ReadTxn::CanServeFromMemory() const {
  bool possible = true;
  int ranges = 0;
  ForEachRead(request, [&](const mvcc::RangeRequest& range) {
    ranges += range.range_end.empty() ? 0 : 1;
    possible = possible && ranges <= kInlineRangesMax && view.CanServeFromMemory(range);
  });
  return possible;
}

int64_t ReadTxn::VisitedBytes() const {
  int64_t visited = 0;
  ForEachRead(request, [&](const mvcc::RangeRequest& range) {
    const mvcc::Usage usage = view.UsageOf({range.key, range.range_end});
    visited += range.range_end.empty() ? usage.live_bytes : usage.bytes();
  });
  return visited;
}

bool ReadTxn::Holds(const mvcc::Compare& compare) {
  StatusOr<ErrorOr<mvcc::RangeCursor>> found = view.OpenRange(CompareRange(compare), control);
  if (!found.ok()) {
    status = found.status();
    return false;
  }
  if (!found->ok()) {
    error = found->error();
    return false;
  }
  mvcc::RangeCursor& kvs = **found;
  if (kvs.done()) {
    // No key exists in the range. As in etcd, a comparison of the value then always fails. A
    // comparison of the version, a revision or the lease uses 0 for the missing key.
    return compare.target != mvcc::CompareTarget::kValue &&
           Matches(compare.result, Order(compare, {}));
  }
  while (!kvs.done()) {  // Read one key at a time, because the range may cover the whole store.
    const StatusOr<Buffer> kv = kvs.ReadOne();
    mvcc::Record record;
    if (!kv.ok() || !mvcc::DecodeRecord(kv->view(), &record)) {
      status = kv.ok() ? DataLoss("a stored record does not decode") : kv.status();
      return false;
    }
    status = control.Check();
    if (!status.ok() || !Matches(compare.result, Order(compare, record))) {
      return false;
    }
  }
  return true;
}

bool ReadTxn::Compares() {
  return std::ranges::all_of(request.compare,
                             [this](const mvcc::Compare& compare) { return Holds(compare); });
}

void ReadTxn::RunHeld() {
  StatusOr<mvcc::ReadView> resumed = std::exchange(held, {}).Resume();
  status = resumed.status();
  if (status.ok()) {
    view = *std::move(resumed);
    Run();
    view = {};
  }
}

void ReadTxn::Run() {
  result.revision = view.revision();
  result.succeeded = Compares();
  if (!status.ok() || error != Error::kOk) {
    return;
  }
  for (const mvcc::Op& op : result.succeeded ? request.success : request.failure) {
    const auto& range = std::get<mvcc::RangeRequest>(op.request);
    // Report a negative revision as compacted if it is below the compact revision. etcd does this
    // inside a transaction, although a negative revision otherwise selects the current revision.
    if (range.revision < 0 && range.revision < view.compact_revision()) {
      error = Error::kCompacted;
      return;
    }
    StatusOr<ErrorOr<mvcc::RangeCursor>> found = view.OpenRange(range, control);
    if (!found.ok()) {
      status = found.status();
      return;
    }
    if (!found->ok()) {
      error = found->error();
      return;
    }
    mvcc::RangeResult range_result;
    range_result.revision = view.revision();
    status = FinishRange(*std::move(*found), whole_bytes_max, &result.record_bytes, &range_result);
    if (!status.ok()) {
      return;
    }
    if (result.record_bytes > response_bytes_max) {
      result.responses.clear();  // The response is too large to send, so free its memory now.
      return;
    }
    result.responses.push_back({std::move(range_result)});
  }
}

}  // namespace mainstay::api
