// The rules are those of etcd 3.7. The applier uses them too, so a member with other rules would
// diverge on a request that only one of them allows. etcd 3.5.21 is more lenient within a
// transaction: it checks neither nested transactions nor the lease and `prev_kv` of a put.
#include "member/request/authorize.h"

#include <memory>
#include <set>

#include "base/common/fault_injection.h"
#include "store/mvcc/store.h"

namespace mainstay::member {

// Checks one key of the lease in each of the user's ranges, and skips the others in that range. The
// work therefore does not grow with the number of keys. Otherwise each put with a lease of a
// million keys would stall the applier of every member.
Error Authorizer::CheckLease(const auth::View& view,
                             const Identity& who,
                             auth::Use use,
                             LeaseId lease) const {
  // As in etcd, the root role gives access to every lease, even with a token that predates the last
  // change to users or roles.
  if (view.MayManage(who.username) == Error::kOk) {
    return Error::kOk;
  }
  size_t bytes_max = 1;  // Each step reads one key.
  MS_PLANT(kLeaseScan, bytes_max = SIZE_MAX);
  std::string_view from;
  do {
    const std::vector<std::string> keys = store_.KeysOfLease(lease, from, bytes_max);
    if (keys.empty()) {
      break;
    }
    if (const Error error = view.MayUse(who.username, who.auth_revision, use, keys[0], {});
        error != Error::kOk) {
      return error;
    }
    const auth::Account& account = *view.Find(who.username);
    // The rest of this permitted range needs no check. An empty end means that it has no upper
    // bound.
    from = (use == auth::Use::kRead ? account.read : account.write).EndOfRangeAround(keys[0]);
  } while (!from.empty());
  return Error::kOk;
}

Error Authorizer::CheckOne(const auth::View& view,
                           const Identity& who,
                           const Operation& operation) const {
  const auto may_use = [&](auth::Use use, std::string_view key, std::string_view range_end) {
    return view.MayUse(who.username, who.auth_revision, use, key, range_end);
  };
  switch (operation.access) {
    case Access::kRead:
      return may_use(auth::Use::kRead, operation.key, operation.range_end);
    case Access::kWrite:
      return may_use(auth::Use::kWrite, operation.key, operation.range_end);
    case Access::kReadLease:
      return CheckLease(view, who, auth::Use::kRead, operation.lease);
    case Access::kWriteLease:
      return CheckLease(view, who, auth::Use::kWrite, operation.lease);
    case Access::kAdmin:
      return view.MayManage(who.username);
    case Access::kAuthenticated:
      // Only an anonymous client has the revision 0.
      return who.auth_revision == 0 ? Error::kUserEmpty : Error::kOk;
  }
  return Error::kPermissionDenied;
}

Error Authorizer::Check(const Identity& who, std::span<const Operation> operations) const {
  if (!enabled()) {
    return Error::kOk;
  }
  const std::shared_ptr<const auth::View> view = users_.view();
  if (!view->enabled) {
    return Error::kOk;  // Another thread has just disabled authentication.
  }
  // Check each lease once, because a transaction can put thousands of keys with it. Only
  // kWriteLease comes from puts, so kReadLease does not repeat.
  std::set<LeaseId> leases;
  for (const Operation& operation : operations) {
    if (operation.access == Access::kWriteLease && !leases.insert(operation.lease).second) {
      continue;
    }
    if (const Error error = CheckOne(*view, who, operation); error != Error::kOk) {
      return error;
    }
  }
  return Error::kOk;
}

void Flatten(const mvcc::RangeRequest& request, std::vector<Operation>* out) {
  out->push_back({Access::kRead, request.key, request.range_end});
}

void Flatten(const mvcc::PutRequest& request, std::vector<Operation>* out) {
  out->push_back({Access::kWrite, request.key, {}});
  if (request.lease != LeaseId(0)) {
    // A put with a lease also needs write permission for every key that is already attached to the
    // lease. As in etcd, a user may attach keys only to a lease that the user could also revoke.
    out->push_back({.access = Access::kWriteLease, .lease = request.lease});
  }
  if (request.prev_kv) {
    // The response reveals the old value.
    out->push_back({Access::kRead, request.key, {}});
  }
}

void Flatten(const mvcc::DeleteRangeRequest& request, std::vector<Operation>* out) {
  out->push_back({Access::kWrite, request.key, request.range_end});
  if (request.prev_kv) {
    // The response reveals the deleted values.
    out->push_back({Access::kRead, request.key, request.range_end});
  }
}

void Flatten(const mvcc::TxnRequest& request, std::vector<Operation>* out) {
  // A comparison reveals something about a value, so it counts as a read.
  for (const mvcc::Compare& compare : request.compare) {
    out->push_back({Access::kRead, compare.key, compare.range_end});
  }
  for (const std::vector<mvcc::Op>* branch : {&request.success, &request.failure}) {
    for (const mvcc::Op& op : *branch) {
      if (const auto* range = std::get_if<mvcc::RangeRequest>(&op.request)) {
        Flatten(*range, out);
      } else if (const auto* put = std::get_if<mvcc::PutRequest>(&op.request)) {
        Flatten(*put, out);
      } else if (const auto* erase = std::get_if<mvcc::DeleteRangeRequest>(&op.request)) {
        Flatten(*erase, out);
      } else if (const auto* txn = std::get_if<std::unique_ptr<mvcc::TxnRequest>>(&op.request)) {
        Flatten(**txn, out);
      }
    }
  }
}

}  // namespace mainstay::member
