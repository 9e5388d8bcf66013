// Who may do what: one decision over a flat list of operations, asked before reading and again when
// a write is applied.
//
// Threads    Any.
// Ownership  Borrows the users and the leases.
// Sources    etcd: server/etcdserver/apply/auth.go.
#pragma once

#include <cstdint>
#include <span>
#include <string_view>
#include <vector>

#include "base/common/error.h"
#include "base/common/types.h"
#include "store/auth/store.h"
#include "store/mvcc/request.h"

namespace mainstay::lease {
class Lessor;
}

namespace mainstay::server {

enum class Access : uint8_t {
  kRead,           // keys of [key, range_end)
  kWrite,          // keys of [key, range_end)
  kReadLease,      // all keys of the lease
  kWriteLease,     // all keys of the lease
  kAdmin,          // role root
  kAuthenticated,  // any known user
};

struct Operation {
  Access access = Access::kRead;
  std::string_view key = {};
  std::string_view range_end = {};
  LeaseId lease = {};
};

struct Identity {
  std::string_view username;
  uint64_t auth_revision = 0;  // 0: anonymous
};

class Authorizer {
 public:
  Authorizer(const auth::Store& users, const lease::Lessor& lessor)
      : users_(users), lessor_(lessor) {}

  // False while authentication is off. Check() then allows everything, so callers can skip
  // Flatten().
  bool enabled() const { return users_.enabled(); }
  // Of users, roles and permissions.
  uint64_t revision() const { return users_.view()->revision; }
  // kOk, kPermissionDenied, kAuthOldRevision, kUserEmpty, kUserNotFound.
  Error Check(const Identity& who, std::span<const Operation> operations) const;

 private:
  Error CheckOne(const auth::View& view, const Identity& who, const Operation& operation) const;

  const auth::Store& users_;
  const lease::Lessor& lessor_;
};

// Lists the operations of a request. A txn's compares and both branches count, at every depth.
// Views point into the request.
void Flatten(const mvcc::RangeRequest& request, std::vector<Operation>* out);
void Flatten(const mvcc::PutRequest& request, std::vector<Operation>* out);
void Flatten(const mvcc::DeleteRangeRequest& request, std::vector<Operation>* out);
void Flatten(const mvcc::TxnRequest& request, std::vector<Operation>* out);

}  // namespace mainstay::server
