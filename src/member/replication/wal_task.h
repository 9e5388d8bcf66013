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

#include <atomic>
#include <cstdint>
#include <functional>
#include <string>
#include <utility>
#include <vector>

#include "base/common/metrics.h"
#include "base/env/clock.h"
#include "base/env/executor.h"
#include "base/env/file_system.h"
#include "member/datadir/durable_log.h"
#include "member/state/queues.h"
#include "member/state/shared_state.h"

namespace mainstay::server {

class WalTask : public Task {
 public:
  struct Params {
    SharedState& shared;
    DurableLog& log;
    FileSystem& files;
    std::string member_dir;
    // Called on the wal thread each time the WAL has grown by `growth_bytes`. Must not block.
    std::function<void()> on_growth;
    uint64_t growth_bytes = 0;
    // Returns the Raft index up to which the current store is durable. Must not block.
    std::function<Index()> flushed_index;
  };
  explicit WalTask(Params params) : p_(std::move(params)) {}
  bool RunOnce() override;
  bool HasMore() const override { return false; }
  // Returns the total size in bytes of the entries written since startup. Thread-safe.
  uint64_t log_bytes() const { return log_bytes_.load(); }
  // Returns the index of the last entry written, or 0 if none was written since startup.
  // Thread-safe.
  Index last_index() const { return Index(last_index_.load()); }

 private:
  Status Write(const WalItem& item, bool* must_sync);
  Status Install(const WalItem::Install& install, const raft::HardState& state);

  Params p_;
  std::vector<WalItem> popped_;
  std::atomic<uint64_t> log_bytes_{0};
  std::atomic<uint64_t> last_index_{0};
  uint64_t unreported_bytes_ = 0;  // Bytes written since the last call of `on_growth`.
};

}  // namespace mainstay::server
