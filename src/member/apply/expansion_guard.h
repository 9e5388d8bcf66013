// ExpansionGuard makes the applier wait for disk space before a request that writes more than its
// own size. A put with ignore_value writes the old value again. A range delete or a lease
// revocation writes a tombstone for each key. DiskGuard charges each entry by its size when it
// enters the log. It cannot charge this "expansion", which depends on the store at the time when
// the entry is applied.
//
// Let a client of A delete a million keys with a request of 50 bytes. The entry fits the almost
// full disk of B, but its tombstones do not. B cannot refuse a committed entry. Without the wait,
// its write would fail, it would exit, and it would meet the same entry after every restart.
//
// Invariants  I1 For puts and deletes, the estimates do not exceed what SpaceGate, the space check
//                before a proposal, charges for the same store during a shortage. So a member does
//                not wait for such a request that it has admitted, unless it has since lost space.
//                No revocation is charged in advance.
// Threads     The class runs on the apply thread. It reads the free space only for such requests.
#pragma once

#include <chrono>
#include <cstdint>

#include "base/common/log_limit.h"
#include "member/context/context.h"
#include "member/datadir/store_registry.h"
#include "store/mvcc/store.h"

namespace mainstay::member {

class ExpansionGuard {
 public:
  ExpansionGuard(const Context& context, const StoreRegistry& stores, const mvcc::Store& store)
      : c_(context), stores_(stores), store_(store) {}

  // Returns true if there is space to apply `request`. A LeaseId stands for its revocation.
  template <class Request>
  bool Admit(const Request& request) {
    const int64_t bytes = Of(request);
    // A retry always calls Fits(), which ends the wait.
    return (bytes == 0 && !waiting()) || Fits(bytes);
  }
  // Returns true if the last request was not admitted.
  bool waiting() const { return retry_at_ != kNever; }
  // Returns when to try that request again, or kNever.
  MonoTime retry_at() const { return retry_at_; }
  void StopWaiting();

 private:
  // These functions return the expansion of a request in bytes.
  int64_t Of(const mvcc::PutRequest& put) const;
  int64_t Of(const mvcc::DeleteRangeRequest& range) const;
  int64_t Of(const mvcc::TxnRequest& txn) const;
  int64_t Of(LeaseId lease) const;
  bool Fits(int64_t bytes);

  const Context& c_;
  DiskState& disk_ = c_.shared.disk;
  const StoreRegistry& stores_;
  const mvcc::Store& store_;
  int64_t unchecked_bytes_ = 0;  // The expansion since the free space was last read.
  MonoTime retry_at_ = kNever;
  LogLimit warnings_{std::chrono::seconds(30)};
};

}  // namespace mainstay::member
