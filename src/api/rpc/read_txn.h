// A read-only transaction, evaluated on one view: it never goes through the log.
//
// Threads  One at a time: the loop, or the pool.
// Sources  etcd: server/etcdserver/txn/txn.go.
#pragma once

#include "base/common/buffer.h"
#include "base/common/error.h"
#include "base/common/status.h"
#include "store/mvcc/request.h"
#include "store/mvcc/store.h"

namespace mainstay::rpc {

struct ReadTxn {
  Buffer bytes;  // what `request` points into
  mvcc::TxnRequest request;
  mvcc::ReadView view;
  mvcc::HeldView held;            // replaces `view` while the txn waits for the pool
  uint64_t whole_bytes_max = 0;   // up to which Run() reads; beyond it the result has cursors
  uint64_t response_bytes_max = 0;  // beyond it Run() looks no further

  // ---- after Run()
  mvcc::TxnResult result;
  Error error = Error::kOk;
  Status status;

  // True if a loop may call Run() itself.
  bool CanServeFromMemory() const;
  // REQUIRES: IsReadOnly(request), CheckTxn() said kOk, `view` is set.
  void Run();
  // The same with `held` instead of `view`. Releases both.
  void RunHeld();

 private:
  bool Compares();
  bool Holds(const mvcc::Compare& compare);
};

}  // namespace mainstay::rpc
