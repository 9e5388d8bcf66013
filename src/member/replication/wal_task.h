// server::WalTask: writes the log. Everything that arrived while the last sync ran is written and
// synced together.
//
// Role        Fed by RaftDriver; tells it what is durable.
// Invariants  I1 a number is reported as persisted only after the sync behind it returned OK.
//             I2 items are written in the order in which they came.
//             I3 the log restarts behind a snapshot only once its store is the one in use.
// Threads     RunOnce(): "wal".
// Errors      A failed write or sync is fatal and never tried again: what the disk has then is
//             unknown.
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
    // Called on thread "wal" each time the WAL has grown by `growth_bytes`. Must not block.
    std::function<void()> on_growth;
    uint64_t growth_bytes = 0;
  };
  explicit WalTask(Params params) : p_(std::move(params)) {}
  bool RunOnce() override;
  bool HasMore() const override { return false; }
  Cost cost() const override;
  // Bytes of entries written since the start. Any thread.
  uint64_t log_bytes() const { return log_bytes_.load(); }
  // The index of the entry that was written last; 0 if none was since the start. Any thread.
  Index last_index() const { return Index(last_index_.load()); }

 private:
  Status Write(const WalItem& item, bool* must_sync);
  Status Install(const WalItem::Install& install, const raft::HardState& state);

  Params p_;
  std::vector<WalItem> popped_;
  std::atomic<uint64_t> log_bytes_{0};
  std::atomic<uint64_t> last_index_{0};
  uint64_t unreported_bytes_ = 0;  // written since the last call of `on_growth`
};

}  // namespace mainstay::server
