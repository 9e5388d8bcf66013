// Implements Store::Txn() in three phases, as etcd does:
//
// 1. Evaluate all compares, including nested ones, against the state before the transaction.
// 2. Validate the operations of the chosen branches against that same state.
// 3. Execute those operations.
#include <algorithm>

#include "base/common/check.h"
#include "base/common/fault_injection.h"
#include "store/mvcc/store_impl.h"

namespace mainstay::mvcc {

// The outcome of a transaction's compares. `succeeded` tells which branch runs. `nested` has one
// Path for each transaction that is nested in that branch, in order.
struct Store::Impl::Path {
  bool succeeded = false;
  std::vector<std::unique_ptr<Path>> nested;
};

namespace {

template <class T>
bool Satisfies(CompareResult wanted, const T& a, const T& b) {
  switch (wanted) {
    case CompareResult::kEqual:
      return a == b;
    case CompareResult::kNotEqual:
      return a != b;
    case CompareResult::kGreater:
      return a > b;
    case CompareResult::kLess:
      return a < b;
  }
  return true;  // As in etcd, a compare with an unknown operator succeeds.
}

// Returns true if the range is cheap enough to read on the apply thread. That is the case if the
// read visits at most about `keys_max` keys.
bool IsShort(const PublishedState& seen, const RangeRequest& request, int64_t keys_max) {
  const KeyRange range{request.key, request.range_end};
  if (range.single()) {
    return true;
  }
  if ((request.revision > 0 && request.revision < seen.revision) ||
      request.sort_target == SortTarget::kValue) {
    return false;
  }
  const bool short_page =
      request.limit > 0 && request.limit <= keys_max && !request.sorts() && !request.has_filters();
  return request.count_only || short_page || CountLive(seen, range) <= keys_max;
}

}  // namespace

bool Store::Impl::HoldsFor(const Compare& compare, const KeyRecord* record) {
  const KeyVersion newest = record != nullptr ? record->newest.Unpack() : KeyVersion();
  switch (compare.target) {
    case CompareTarget::kVersion:
      return Satisfies(compare.result, newest.version, compare.number);
    case CompareTarget::kCreate:
      return Satisfies(compare.result, newest.create, compare.number);
    case CompareTarget::kMod:
      return Satisfies(compare.result, newest.mod, compare.number);
    case CompareTarget::kLease:
      return Satisfies(compare.result, newest.lease, compare.number);
    case CompareTarget::kValue: {
      if (record == nullptr) {
        return false;
      }
      const Buffer bytes = Record(newest);
      mvcc::Record fields;
      MS_CHECK(DecodeRecord(bytes.view(), &fields));
      return Satisfies(compare.result, fields.value, compare.value);
    }
  }
  // The compare has an unknown target. As in etcd, treat its two sides as equal.
  return Satisfies<int64_t>(compare.result, 0, 0);
}

bool Store::Impl::Holds(const Compare& compare) {
  std::optional<bool> holds;
  ForEachLive({compare.key, compare.range_end}, [&](const KeyRecord* record) {
    holds = HoldsFor(compare, record);
    return *holds;
  });
  if (holds.has_value()) {
    return *holds;
  }
  MS_PLANT(kGuardSeesDeleted, return HoldsFor(compare, FindKey(tree.root(), compare.key)));
  return HoldsFor(compare, nullptr);
}

bool Store::Impl::Evaluate(const TxnRequest& request, Path* path) {
  path->succeeded = std::all_of(request.compare.begin(), request.compare.end(),
                                [&](const Compare& c) { return Holds(c); });
  for (const Op& op : path->succeeded ? request.success : request.failure) {
    if (const auto* txn = std::get_if<std::unique_ptr<TxnRequest>>(&op.request)) {
      path->nested.push_back(std::make_unique<Path>());
      Evaluate(**txn, path->nested.back().get());
    }
  }
  return path->succeeded;
}

Error Store::Impl::Validate(const TxnRequest& request,
                            const Path& path,
                            const WriteContext& context) {
  size_t nested = 0;
  for (const Op& op : path.succeeded ? request.success : request.failure) {
    if (const auto* range = std::get_if<RangeRequest>(&op.request)) {
      if (range->revision == 0) {
        continue;
      }
      if (range->revision > revision) {
        return Error::kFutureRev;
      }
      if (range->revision < compact_revision) {
        return Error::kCompacted;
      }
    } else if (const auto* put = std::get_if<PutRequest>(&op.request)) {
      if (put->lease.value() != 0 && !context.leases.Exists(put->lease)) {
        return Error::kLeaseNotFound;
      }
      if (put->ignore_value || put->ignore_lease) {
        const KeyRecord* old = Find(put->key).record;
        if (old == nullptr || !old->live()) {
          return Error::kKeyNotFound;
        }
      }
    } else if (const auto* txn = std::get_if<std::unique_ptr<TxnRequest>>(&op.request)) {
      if (const Error error = Validate(**txn, *path.nested[nested++], context);
          error != Error::kOk) {
        return error;
      }
    }
  }
  return Error::kOk;
}

std::shared_ptr<PublishedState> Store::Impl::StateIn(const Txn& txn) const {
  std::shared_ptr<PublishedState> seen = State();
  seen->revision = Seen(txn);
  seen->last_sub = txn.main != 0 ? txn.sub - 1 : INT64_MAX;
  return seen;
}

// Postpones a large range. Another thread reads it from the newest index, after the current batch
// has been published. The sub-revision hides the transaction's later changes from that read.
std::shared_ptr<const DeferredRange> Store::Impl::DeferRange(Txn& txn,
                                                             const RangeRequest& request) {
  const std::shared_ptr<const PublishedState> seen = StateIn(txn);
  if (!request.range_end.empty()) {
    txn.deferred_bytes += UsageOfRange(tree.root(), {request.key, request.range_end}).bytes();
  }
  HeldView view(
      shared->held_views.Add(seen, seen->OldestNeeded(request.revision), /*keep_state=*/false));
  return std::make_shared<DeferredRange>(DeferredRange{
      std::move(view), request, std::string(request.key), std::string(request.range_end)});
}

std::shared_ptr<const DeferredRange> Store::Impl::DeferPrevious(Txn& txn, KeyRange range) {
  // A single key may exceed the limit, so that a put outside a transaction is never deferred.
  const int64_t bytes = range.single() ? 0 : UsageOfRange(tree.root(), range).live_bytes;
  return txn.record_bytes + static_cast<uint64_t>(bytes) > options.txn_read_bytes_max
             ? DeferRange(txn, {.key = range.key, .range_end = range.end})
             : nullptr;
}

// Executes a range inside a write transaction. A small range is read immediately. A large range is
// deferred, so that it does not block the apply thread.
RangeResult Store::Impl::RangeIn(Txn* txn, const RangeRequest& request) {
  ++counts.ranges;
  const std::shared_ptr<const PublishedState> seen = StateIn(*txn);
  if (!IsShort(*seen, request, options.txn_read_keys_max)) {
    return {.kvs = {}, .revision = seen->revision, .deferred = DeferRange(*txn, request)};
  }
  const RecordReader read = [this](std::span<const RangeItem> items, std::span<Buffer> records) {
    std::ranges::transform(items, records.begin(),
                           [this](const RangeItem& item) { return Record(item.version); });
    return absl::OkStatus();
  };
  StatusOr<Selection> selection = Select(*seen, request, read);
  MS_CHECK_MSG(selection.ok(), selection.status().ToString());
  const Revision point = seen->ReadPoint(request.revision);
  uint64_t bytes = 0;
  for (const KeyRecord* key : selection->keys) {
    bytes += request.keys_only ? key->key().size() : ItemAt(key, point).version.bytes;
  }
  if (bytes > 0 && txn->record_bytes + bytes > options.txn_read_bytes_max) {
    return {.kvs = {}, .revision = seen->revision, .deferred = DeferRange(*txn, request)};
  }
  RangeResult out;
  out.count = selection->count;
  out.more = selection->more;
  out.revision = seen->revision;
  for (const KeyRecord* key : selection->keys) {
    const RangeItem item = ItemAt(key, point);
    out.kvs.push_back(request.keys_only ? WithoutValue(item) : Record(item.version));
  }
  txn->record_bytes += BytesOf(out.kvs);
  return out;
}

StatusOr<RangeCursor> DeferredRange::Open(const WorkControl& control) const {
  RangeRequest range = request;
  range.key = key;
  range.range_end = range_end;
  MS_ASSIGN_OR_RETURN(const ReadView resumed, view.Resume());
  MS_ASSIGN_OR_RETURN(ErrorOr<RangeCursor> opened, resumed.OpenRange(range, control));
  // The errors kFutureRev and kCompacted are impossible here. The revision was checked when the
  // transaction was applied, and the HeldView has kept it readable since.
  MS_CHECK(opened.ok());
  return *std::move(opened);
}

void Store::Impl::Execute(
    Txn* txn, const TxnRequest& request, const Path& path, WriteContext& context, TxnResult* out) {
  out->succeeded = path.succeeded;
  size_t nested = 0;
  for (const Op& op : path.succeeded ? request.success : request.failure) {
    OpResult& result = out->responses.emplace_back();
    if (const auto* range = std::get_if<RangeRequest>(&op.request)) {
      result.result = RangeIn(txn, *range);
    } else if (const auto* put = std::get_if<PutRequest>(&op.request)) {
      result.result = PutIn(txn, Find(put->key), *put, context);
    } else if (const auto* remove = std::get_if<DeleteRangeRequest>(&op.request)) {
      result.result = DeleteRangeIn(txn, *remove, context);
    } else if (const auto* inner = std::get_if<std::unique_ptr<TxnRequest>>(&op.request)) {
      auto below = std::make_unique<TxnResult>();
      Execute(txn, **inner, *path.nested[nested++], context, below.get());
      result.result = std::move(below);
    }
  }
}

ErrorOr<TxnResult> Store::Txn(const TxnRequest& request, WriteContext& context) {
  Impl::Path path;
  impl_->Evaluate(request, &path);
  // If a compare could not read a value from the disk, mark the batch as invalid, so that the
  // caller discards this call's result. Finish() would do that too, but is skipped if Validate()
  // returns an error. That error must not reach the client, because the failed compare may have
  // chosen the wrong branch.
  context.batch.Invalidate(impl_->read_failure);
  if (const Error error = impl_->Validate(request, path, context); error != Error::kOk) {
    return error;
  }
  Impl::Txn txn;
  TxnResult out;
  impl_->Execute(&txn, request, path, context, &out);
  impl_->Finish(&txn, context);
  out.revision = impl_->revision;
  out.record_bytes = txn.record_bytes;
  out.deferred_bytes = txn.deferred_bytes;
  return out;
}

}  // namespace mainstay::mvcc
