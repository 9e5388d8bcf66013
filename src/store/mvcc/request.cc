#include "store/mvcc/request.h"

#include <algorithm>
#include <iterator>
#include <map>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <utility>

#include "base/common/coding.h"
#include "base/common/field_numbers.h"

namespace mainstay::mvcc {
namespace {

bool DecodeOps(std::string_view wire, int depth, std::vector<Op>* out);

bool DecodeCompare(std::string_view wire, Compare* out) {
  // `held` records which field of the oneof `target_union` is set in the message. If several are
  // set, the last one wins.
  CompareTarget held = CompareTarget::kVersion;
  int64_t number = 0;
  std::string_view value;
  WireReader r(wire);
  while (r.Next()) {
    switch (r.tag()) {
      case VarintTag(field::compare::kResult):
        out->result = static_cast<CompareResult>(r.i32());
        break;
      case VarintTag(field::compare::kTarget):
        out->target = static_cast<CompareTarget>(r.i32());
        break;
      case BytesTag(field::compare::kKey):
        out->key = r.bytes();
        break;
      case VarintTag(field::compare::kVersion):
        held = CompareTarget::kVersion;
        number = r.i64();
        break;
      case VarintTag(field::compare::kCreateRevision):
        held = CompareTarget::kCreate;
        number = r.i64();
        break;
      case VarintTag(field::compare::kModRevision):
        held = CompareTarget::kMod;
        number = r.i64();
        break;
      case BytesTag(field::compare::kValue):
        held = CompareTarget::kValue;
        value = r.bytes();
        break;
      case VarintTag(field::compare::kLease):
        held = CompareTarget::kLease;
        number = r.i64();
        break;
      case BytesTag(field::compare::kRangeEnd):
        out->range_end = r.bytes();
        break;
      default:
        break;
    }
  }
  // Use the operand only if it has the type that the compare's target expects. For example, a
  // compare of the version ignores a lease operand. The operand then stays 0 or empty, as in etcd.
  if (held == out->target) {
    out->number = held == CompareTarget::kValue ? 0 : number;
    out->value = held == CompareTarget::kValue ? value : std::string_view();
  }
  return r.ok();
}

bool DecodeTxnAt(std::string_view wire, int depth, TxnRequest* out) {
  if (depth > kTxnDepthMax) {
    out->too_deep = true;
    return true;
  }
  WireReader r(wire);
  while (r.Next()) {
    if (r.tag() == BytesTag(field::txn::kCompare)) {
      if (!DecodeCompare(r.bytes(), &out->compare.emplace_back())) {
        return false;
      }
    } else if (r.tag() == BytesTag(field::txn::kSuccess) ||
               r.tag() == BytesTag(field::txn::kFailure)) {
      if (!DecodeOps(r.bytes(), depth,
                     r.field() == field::txn::kSuccess ? &out->success : &out->failure)) {
        return false;
      }
    }
  }
  return r.ok();
}

// Returns the request of type T in `op`, for the caller to decode into. If `op` holds another type,
// first resets `op` to an empty T. This follows protobuf's rule for a oneof that is set twice:
// messages of the same type are merged, and otherwise the last one wins.
template <class T>
T& Alternative(Op* op) {
  T* const held = std::get_if<T>(&op->request);
  return held != nullptr ? *held : op->request.emplace<T>();
}

// Decodes one RequestOp and appends it to `out`.
bool DecodeOps(std::string_view wire, int depth, std::vector<Op>* out) {
  Op& op = out->emplace_back();
  WireReader r(wire);
  while (r.Next()) {
    bool ok = true;
    switch (r.tag()) {
      case BytesTag(field::op::kRange):
        ok = DecodeRange(r.bytes(), &Alternative<RangeRequest>(&op));
        break;
      case BytesTag(field::op::kPut):
        ok = DecodePut(r.bytes(), &Alternative<PutRequest>(&op));
        break;
      case BytesTag(field::op::kDeleteRange):
        ok = DecodeDeleteRange(r.bytes(), &Alternative<DeleteRangeRequest>(&op));
        break;
      case BytesTag(field::op::kTxn): {
        auto& nested = Alternative<std::unique_ptr<TxnRequest>>(&op);
        if (nested == nullptr) {
          nested = std::make_unique<TxnRequest>();
        }
        ok = DecodeTxnAt(r.bytes(), depth + 1, nested.get());
        break;
      }
      default:
        break;
    }
    if (!ok) {
      return false;
    }
  }
  return r.ok();
}

}  // namespace

bool DecodeRange(std::string_view wire, RangeRequest* out) {
  WireReader r(wire);
  while (r.Next()) {
    switch (r.tag()) {
      case BytesTag(field::range::kKey):
        out->key = r.bytes();
        break;
      case BytesTag(field::range::kRangeEnd):
        out->range_end = r.bytes();
        break;
      case VarintTag(field::range::kLimit):
        out->limit = r.i64();
        break;
      case VarintTag(field::range::kRevision):
        out->revision = r.i64();
        break;
      case VarintTag(field::range::kSortOrder):
        out->sort_order = static_cast<SortOrder>(r.i32());
        break;
      case VarintTag(field::range::kSortTarget):
        out->sort_target = static_cast<SortTarget>(r.i32());
        break;
      case VarintTag(field::range::kSerializable):
        out->serializable = r.varint() != 0;
        break;
      case VarintTag(field::range::kKeysOnly):
        out->keys_only = r.varint() != 0;
        break;
      case VarintTag(field::range::kCountOnly):
        out->count_only = r.varint() != 0;
        break;
      case VarintTag(field::range::kMinModRevision):
        out->min_mod_revision = r.i64();
        break;
      case VarintTag(field::range::kMaxModRevision):
        out->max_mod_revision = r.i64();
        break;
      case VarintTag(field::range::kMinCreateRevision):
        out->min_create_revision = r.i64();
        break;
      case VarintTag(field::range::kMaxCreateRevision):
        out->max_create_revision = r.i64();
        break;
      default:
        break;
    }
  }
  return r.ok();
}

bool DecodePut(std::string_view wire, PutRequest* out) {
  WireReader r(wire);
  while (r.Next()) {
    switch (r.tag()) {
      case BytesTag(field::put::kKey):
        out->key = r.bytes();
        break;
      case BytesTag(field::put::kValue):
        out->value = r.bytes();
        break;
      case VarintTag(field::put::kLease):
        out->lease = LeaseId(r.i64());
        break;
      case VarintTag(field::put::kPrevKv):
        out->prev_kv = r.varint() != 0;
        break;
      case VarintTag(field::put::kIgnoreValue):
        out->ignore_value = r.varint() != 0;
        break;
      case VarintTag(field::put::kIgnoreLease):
        out->ignore_lease = r.varint() != 0;
        break;
      default:
        break;
    }
  }
  return r.ok();
}

bool DecodeDeleteRange(std::string_view wire, DeleteRangeRequest* out) {
  WireReader r(wire);
  while (r.Next()) {
    switch (r.tag()) {
      case BytesTag(field::delete_range::kKey):
        out->key = r.bytes();
        break;
      case BytesTag(field::delete_range::kRangeEnd):
        out->range_end = r.bytes();
        break;
      case VarintTag(field::delete_range::kPrevKv):
        out->prev_kv = r.varint() != 0;
        break;
      default:
        break;
    }
  }
  return r.ok();
}

bool DecodeTxn(std::string_view wire, TxnRequest* out) {
  return DecodeTxnAt(wire, 0, out);
}

uint64_t BytesOf(const std::vector<Buffer>& records) {
  uint64_t bytes = 0;
  for (const Buffer& record : records) {
    bytes += record.size();
  }
  return bytes;
}

Error CheckRange(const RangeRequest& request) {
  if (request.key.empty()) {
    return Error::kEmptyKey;
  }
  const auto order = static_cast<uint32_t>(request.sort_order);
  const auto target = static_cast<uint32_t>(request.sort_target);
  return order > 2 || target > 4 ? Error::kInvalidSortOption : Error::kOk;
}

Error CheckPut(const PutRequest& request) {
  if (request.key.empty()) {
    return Error::kEmptyKey;
  }
  if (request.ignore_value && !request.value.empty()) {
    return Error::kValueProvided;
  }
  return request.ignore_lease && request.lease.value() != 0 ? Error::kLeaseProvided : Error::kOk;
}

Error CheckDeleteRange(const DeleteRangeRequest& request) {
  return request.key.empty() ? Error::kEmptyKey : Error::kOk;
}

namespace {

Error CheckOps(const TxnRequest& request, size_t ops_max);

Error CheckOp(const Op& op, size_t ops_max) {
  if (const auto* range = std::get_if<RangeRequest>(&op.request)) {
    return CheckRange(*range);
  }
  if (const auto* put = std::get_if<PutRequest>(&op.request)) {
    return CheckPut(*put);
  }
  if (const auto* remove = std::get_if<DeleteRangeRequest>(&op.request)) {
    return CheckDeleteRange(*remove);
  }
  if (const auto* txn = std::get_if<std::unique_ptr<TxnRequest>>(&op.request)) {
    return CheckOps(**txn, ops_max);
  }
  return Error::kKeyNotFound;
}

Error CheckOps(const TxnRequest& request, size_t ops_max) {
  const size_t ops =
      std::max({request.compare.size(), request.success.size(), request.failure.size()});
  if (ops > ops_max || request.too_deep) {
    return Error::kTooManyOps;
  }
  for (const Compare& compare : request.compare) {
    if (compare.key.empty()) {
      return Error::kEmptyKey;
    }
  }
  for (const std::vector<Op>* list : {&request.success, &request.failure}) {
    for (const Op& op : *list) {
      if (const Error error = CheckOp(op, ops_max - ops); error != Error::kOk) {
        return error;
      }
    }
  }
  return Error::kOk;
}

// The set of keys that a list of operations puts or deletes. CheckTxn() uses it to detect a key
// that is written twice. As in etcd 3.7.1, this check ignores open-ended deletes (range_end "\0").
//
// The check must be fast, because it runs on an event loop and a 1.5 MiB request can hold 100,000
// deeply nested operations. So lookups take logarithmic time, and merging two sets iterates only
// over the smaller one.
class Touched {
 public:
  void AddDelete(const DeleteRangeRequest& remove) {
    if (remove.range_end.empty() || remove.key < remove.range_end) {
      AddDelete(DeletedRange{remove.key, remove.range_end, remove.range_end.empty()});
    }
  }
  // Adds a put of `key`. Returns false if this set already has a put or a delete of that key.
  bool AddPut(std::string_view key) { return !Deletes(key) && puts_.insert(key).second; }
  // Returns true if `other` puts a key that this set also puts or deletes.
  bool CollidesWithPutsOf(const Touched& other) const {
    const bool few = other.puts_.size() <= puts_.size();
    for (const std::string_view key : few ? other.puts_ : puts_) {
      if ((few ? puts_ : other.puts_).contains(key)) {
        return true;
      }
    }
    if (other.puts_.size() <= deletes_.size()) {
      return std::any_of(other.puts_.begin(), other.puts_.end(),
                         [this](std::string_view key) { return Deletes(key); });
    }
    return std::any_of(deletes_.begin(), deletes_.end(), [&other](const auto& deleted) {
      const auto put = other.puts_.lower_bound(deleted.first);
      return put != other.puts_.end() && deleted.second.Holds(*put);
    });
  }
  void Merge(Touched other) {
    if (other.puts_.size() > puts_.size()) {
      puts_.swap(other.puts_);
    }
    puts_.merge(other.puts_);
    if (other.deletes_.size() > deletes_.size()) {
      deletes_.swap(other.deletes_);
    }
    for (const auto& [key, deleted] : other.deletes_) {
      AddDelete(deleted);
    }
  }

 private:
  struct DeletedRange {
    std::string_view key, end;
    bool single = false;
    bool Holds(std::string_view k) const { return single ? k == key : key <= k && k < end; }
    // Returns true if this range contains all of `other`. REQUIRES: other.key >= key.
    bool Covers(const DeletedRange& other) const {
      return single ? other.single && other.key == key
                    : (other.single ? other.key < end : other.end <= end);
    }
  };

  bool Deletes(std::string_view key) const {
    auto after = deletes_.upper_bound(key);
    return after != deletes_.begin() && std::prev(after)->second.Holds(key);
  }
  // Adds a deleted range to deletes_, and drops any range that lies within another. The remaining
  // ranges are therefore sorted by both start and end. That lets Deletes() check just one range:
  // the last one that starts at or before the key.
  void AddDelete(const DeletedRange& deleted) {
    auto at = deletes_.upper_bound(deleted.key);
    if (at != deletes_.begin() && std::prev(at)->second.Covers(deleted)) {
      return;
    }
    if (at != deletes_.begin() && std::prev(at)->first == deleted.key) {
      --at;
    }
    while (at != deletes_.end() && deleted.Covers(at->second)) {
      at = deletes_.erase(at);
    }
    deletes_.insert_or_assign(deleted.key, deleted);
  }

  std::set<std::string_view> puts_;
  // The deleted ranges, by their start key. No range contains another.
  std::map<std::string_view, DeletedRange> deletes_;
};

Error CheckDuplicates(const std::vector<Op>& ops, Touched* touched) {
  for (const Op& op : ops) {
    if (const auto* remove = std::get_if<DeleteRangeRequest>(&op.request)) {
      touched->AddDelete(*remove);
    }
  }
  // Check each nested transaction for duplicate keys. As in etcd, a nested transaction must not put
  // a key that a delete in `ops` covers. Nor may it put a key that an earlier nested transaction
  // writes.
  for (const Op& op : ops) {
    const auto* txn = std::get_if<std::unique_ptr<TxnRequest>>(&op.request);
    if (txn == nullptr) {
      continue;
    }
    Touched branches[2];
    for (int b = 0; b < 2; ++b) {
      if (const Error error =
              CheckDuplicates(b == 0 ? (*txn)->success : (*txn)->failure, &branches[b]);
          error != Error::kOk) {
        return error;
      }
      if (touched->CollidesWithPutsOf(branches[b])) {
        return Error::kDuplicateKey;
      }
    }
    for (Touched& branch : branches) {
      touched->Merge(std::move(branch));
    }
  }
  for (const Op& op : ops) {
    if (const auto* put = std::get_if<PutRequest>(&op.request)) {
      if (!touched->AddPut(put->key)) {
        return Error::kDuplicateKey;
      }
    }
  }
  return Error::kOk;
}

// Returns true if `txn` has a put with ignore_value or ignore_lease whose key an earlier operation
// may have deleted. Such a put would have no value or lease to reuse. Only open-ended deletes
// (range_end "\0") are considered, because the duplicate key check already rejects the others.
//
// `*deleted_from` is the lowest start key of all open-ended deletes seen so far. The function
// updates it with the deletes in `txn`.
bool ReusesDeletedKey(const TxnRequest& txn, std::optional<std::string_view>* deleted_from) {
  const auto lower = [](std::optional<std::string_view>* bound, std::string_view key) {
    *bound = std::min(bound->value_or(key), key);
  };
  const std::optional<std::string_view> before = *deleted_from;
  for (const std::vector<Op>* branch : {&txn.success, &txn.failure}) {
    std::optional<std::string_view> from = before;
    for (const Op& op : *branch) {
      if (const auto* remove = std::get_if<DeleteRangeRequest>(&op.request)) {
        if (remove->range_end == std::string_view("\0", 1)) {
          lower(&from, remove->key);
        }
      } else if (const auto* put = std::get_if<PutRequest>(&op.request)) {
        if ((put->ignore_value || put->ignore_lease) && from && put->key >= *from) {
          return true;
        }
      } else if (const auto* nested = std::get_if<std::unique_ptr<TxnRequest>>(&op.request)) {
        if (ReusesDeletedKey(**nested, &from)) {
          return true;
        }
      }
    }
    if (from) {
      lower(deleted_from, *from);
    }
  }
  return false;
}

}  // namespace

Error CheckTxn(const TxnRequest& request, size_t ops_max) {
  if (const Error error = CheckOps(request, ops_max); error != Error::kOk) {
    return error;
  }
  for (const std::vector<Op>* list : {&request.success, &request.failure}) {
    Touched touched;
    if (const Error error = CheckDuplicates(*list, &touched); error != Error::kOk) {
      return error;
    }
  }
  std::optional<std::string_view> deleted_from;
  return ReusesDeletedKey(request, &deleted_from) ? Error::kDuplicateKey : Error::kOk;
}

size_t CountOps(const TxnRequest& request) {
  size_t count = request.compare.size();
  for (const std::vector<Op>* list : {&request.success, &request.failure}) {
    for (const Op& op : *list) {
      const auto* nested = std::get_if<std::unique_ptr<TxnRequest>>(&op.request);
      count += 1 + (nested != nullptr ? CountOps(**nested) : 0);
    }
  }
  return count;
}

bool IsReadOnly(const TxnRequest& request) {
  for (const std::vector<Op>* list : {&request.success, &request.failure}) {
    for (const Op& op : *list) {
      if (!std::holds_alternative<RangeRequest>(op.request)) {
        return false;
      }
    }
  }
  return true;
}

bool IsSerializable(const TxnRequest& request) {
  for (const std::vector<Op>* list : {&request.success, &request.failure}) {
    for (const Op& op : *list) {
      const auto* range = std::get_if<RangeRequest>(&op.request);
      if (range == nullptr || !range->serializable) {
        return false;
      }
    }
  }
  return true;
}

namespace {

size_t ResultMemory(std::span<const Buffer> records, bool unread) {
  constexpr size_t kRecordOverheadBytes = 96, kUnreadRangeBytes = 2 << 10;
  size_t bytes = sizeof(OpResult) + (unread ? kUnreadRangeBytes : 0);
  for (const Buffer& record : records) {
    bytes += record.size() + kRecordOverheadBytes;
  }
  return bytes;
}

size_t MemoryOf(const RangeResult& result) {
  return ResultMemory(result.kvs, result.deferred != nullptr);
}

size_t MemoryOf(const std::unique_ptr<TxnResult>& nested) {
  return sizeof(OpResult) + MemoryOf(*nested);
}

}  // namespace

size_t MemoryOf(const PutResult& result) {
  return ResultMemory({&result.prev_kv, 1}, result.deferred != nullptr);
}

size_t MemoryOf(const DeleteResult& result) {
  return ResultMemory(result.prev_kvs, result.deferred != nullptr);
}

size_t MemoryOf(const TxnResult& result) {
  size_t bytes = sizeof result;
  for (const OpResult& op : result.responses) {
    bytes += std::visit([](const auto& one) { return MemoryOf(one); }, op.result);
  }
  return bytes;
}

bool DecodeRecord(std::string_view wire, Record* out) {
  WireReader r(wire);
  while (r.Next()) {
    switch (r.tag()) {
      case BytesTag(field::key_value::kKey):
        out->key = r.bytes();
        break;
      case VarintTag(field::key_value::kCreateRevision):
        out->create_revision = r.i64();
        break;
      case VarintTag(field::key_value::kModRevision):
        out->mod_revision = r.i64();
        break;
      case VarintTag(field::key_value::kVersion):
        out->version = r.i64();
        break;
      case BytesTag(field::key_value::kValue):
        out->value = r.bytes();
        break;
      case VarintTag(field::key_value::kLease):
        out->lease = LeaseId(r.i64());
        break;
      default:
        break;
    }
  }
  return r.ok();
}

size_t EncodedSize(const Record& record) {
  return BytesFieldSize(field::key_value::kKey, record.key.size()) +
         VarintFieldSize(field::key_value::kCreateRevision,
                         static_cast<uint64_t>(record.create_revision)) +
         VarintFieldSize(field::key_value::kModRevision,
                         static_cast<uint64_t>(record.mod_revision)) +
         VarintFieldSize(field::key_value::kVersion, static_cast<uint64_t>(record.version)) +
         BytesFieldSize(field::key_value::kValue, record.value.size()) +
         VarintFieldSize(field::key_value::kLease, static_cast<uint64_t>(record.lease.value()));
}

char* EncodeRecord(const Record& record, char* to) {
  to = PutBytesField(to, field::key_value::kKey, record.key);
  to = PutVarintField(to, field::key_value::kCreateRevision,
                      static_cast<uint64_t>(record.create_revision));
  to = PutVarintField(to, field::key_value::kModRevision,
                      static_cast<uint64_t>(record.mod_revision));
  to = PutVarintField(to, field::key_value::kVersion, static_cast<uint64_t>(record.version));
  to = PutBytesField(to, field::key_value::kValue, record.value);
  return PutVarintField(to, field::key_value::kLease, static_cast<uint64_t>(record.lease.value()));
}

}  // namespace mainstay::mvcc
