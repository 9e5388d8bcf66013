// WalTask writes Raft entries and hard state to the WAL. It uses group commit: everything that
// arrived during the previous sync is written and synced together.
//
// Role        RaftDriver queues the writes, and WalTask reports back which of them are durable.
// Invariants  I1 A write that needs a sync is reported as persisted only after the sync succeeded.
//             I2 Items are written in the order in which they were queued.
//             I3 When a snapshot is installed, the WAL's old entries are discarded only after the
//                snapshot's store has become the current store on disk.
// Threads     RunOnce() runs on the wal thread.
// Errors      A failed write or sync is fatal and is never retried, because the state of the disk
//             is then unknown.
#pragma once

#include <cstdint>
#include <string>
#include <utility>
#include <vector>

#include "member/context/context.h"
#include "member/datadir/durable_log.h"
#include "member/datadir/store_registry.h"
#include "member/state/queues.h"

namespace mainstay::member {

class WalTask : public Task {
 public:
  WalTask(const Context& context, DurableLog& log, const StoreRegistry& stores)
      : c_(context), log_(log), stores_(stores) {}
  bool RunOnce() override;
  // RunOnce() empties the queue, and whoever adds to it wakes the thread.
  bool HasMore() const override { return false; }

 private:
  Status Write(const WalItem& item);
  Status Install(const WalItem::Install& install, const raft::HardState& state);

  const Context& c_;
  DurableLog& log_;
  const StoreRegistry& stores_;
  std::vector<WalItem> popped_;
  uint64_t unreported_bytes_ = 0;  // Bytes written since SharedState::wal_grew was last set.
};

}  // namespace mainstay::member
