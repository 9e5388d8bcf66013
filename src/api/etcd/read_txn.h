// ReadTxn evaluates a read-only transaction on a single view of the store. Such a transaction does
// not go through the Raft log.
//
// Threads     ReadTxn is not thread-safe. It is used either on the event loop or on the worker
//             pool.
// Sources     etcd: server/etcdserver/txn/txn.go.
#pragma once

#include "base/common/buffer.h"
#include "base/common/error.h"
#include "base/common/status.h"
#include "store/mvcc/request.h"
#include "store/mvcc/store.h"

namespace mainstay::api {

struct ReadTxn {
  Buffer bytes;  // The encoded request, which `request` points into.
  mvcc::TxnRequest request;
  mvcc::ReadView view;
  // A suspended form of `view`, used while the transaction waits for the worker pool. It keeps the
  // same revision readable, but does not keep outdated parts of the key index in memory.
  mvcc::HeldView held;
  // Run() reads key-values into `result` only until the response reaches this size in bytes. The
  // remaining ranges are left as cursors, and are read while the response is sent.
  uint64_t whole_bytes_max = 0;
  // The maximum size of a response. Run() stops reading as soon as the response exceeds this size,
  // because such a response is rejected anyway.
  uint64_t response_bytes_max = 0;
  WorkControl control;  // Cancels Run().

  // Run() sets the following fields. `error` reports a bad request, and `status` a failed read.
  mvcc::TxnResult result;
  Error error = Error::kOk;
  Status status;

  // Returns true if the transaction needs no disk access, so that the event loop may call Run()
  // directly.
  bool CanServeFromMemory() const;
  // Returns the size of the stored data that Run() may visit before the response is sent.
  int64_t VisitedBytes() const;
  // Evaluates the comparisons and executes the ranges of the chosen branch.
  // REQUIRES: `request` is read-only and has passed CheckTxn(), and `view` is set.
  void Run();
  // Like Run(), but reads from `held` instead of `view`, and releases `held` afterwards.
  void RunHeld();

 private:
  bool Compares();
  bool Holds(const mvcc::Compare& compare);
};

}  // namespace mainstay::api
