#include "api/rpc/read_txn.h"

#include <compare>
#include <utility>

#include "api/rpc/txn_response.h"

namespace mainstay::rpc {
namespace {

// A compare reads every key of its interval, and the values only if it compares them.
mvcc::RangeRequest CompareRange(const mvcc::Compare& compare) {
  mvcc::RangeRequest range;
  range.key = compare.key;
  range.range_end = compare.range_end;
  range.keys_only = compare.target != mvcc::CompareTarget::kValue;
  return range;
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
  return true;  // as etcd: an unknown operator holds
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
  return std::strong_ordering::equal;  // as etcd: an unknown target is equal
}

}  // namespace

bool ReadTxn::CanServeFromMemory() const {
  for (const mvcc::Compare& compare : request.compare) {
    if (!view.CanServeFromMemory(CompareRange(compare))) {
      return false;
    }
  }
  for (const auto* branch : {&request.success, &request.failure}) {
    for (const mvcc::Op& op : *branch) {
      if (!view.CanServeFromMemory(std::get<mvcc::RangeRequest>(op.request))) {
        return false;
      }
    }
  }
  return true;
}

bool ReadTxn::Holds(const mvcc::Compare& compare) {
  StatusOr<ErrorOr<mvcc::RangeCursor>> found = view.OpenRange(CompareRange(compare));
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
    // A value compare of a missing key fails whatever the operator; all else compares with zero.
    return compare.target != mvcc::CompareTarget::kValue &&
           Matches(compare.result, Order(compare, {}));
  }
  while (!kvs.done()) {  // one at a time: the interval may hold the whole store
    const StatusOr<Buffer> kv = kvs.ReadOne();
    mvcc::Record record;
    if (!kv.ok() || !mvcc::DecodeRecord(kv->view(), &record)) {
      status = kv.ok() ? DataLoss("a stored record does not decode") : kv.status();
      return false;
    }
    if (!Matches(compare.result, Order(compare, record))) {
      return false;
    }
  }
  return true;
}

bool ReadTxn::Compares() {
  for (const mvcc::Compare& compare : request.compare) {
    if (!Holds(compare)) {
      return false;
    }
  }
  return true;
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
    // Inside a txn a negative revision does not mean "newest" (etcd's rule).
    if (range.revision < 0 && range.revision < view.compact_revision()) {
      error = Error::kCompacted;
      return;
    }
    StatusOr<ErrorOr<mvcc::RangeCursor>> found = view.OpenRange(range);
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
      result.responses.clear();  // it will not be sent
      return;
    }
    result.responses.push_back({std::move(range_result)});
  }
}

}  // namespace mainstay::rpc
