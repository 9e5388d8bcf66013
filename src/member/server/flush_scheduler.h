// server::FlushScheduler decides when to flush the store to disk, and when to release (allow the
// deletion of) the part of the WAL that the flushed store makes redundant. The store has no
// write-ahead log of its own, so a restart replays every WAL entry after the last flush.
//
// Invariants  I1 The WAL is released only below the store's flushed index. Entries that a follower
//                needs after the snapshot that it is installing are not released.
// Threads     Tick() runs on the timer thread, about once per second and whenever the WAL has
//             grown. It is not called while the store is faulty.
// Limits      Clients control the size of entries, so every limit on the number of entries is
//             paired with a limit in bytes (decisions D95 and D103).
#pragma once

#include <cstdint>
#include <deque>
#include <functional>
#include <optional>

#include "base/env/clock.h"
#include "member/datadir/store_registry.h"
#include "member/state/options.h"
#include "member/state/shared_state.h"

namespace mainstay::server {

class FlushScheduler {
 public:
  struct Params {
    const Options& options;
    SharedState& shared;
    StoreRegistry& stores;
    // Each of the following fields is supplied by, and documented at, the name next to it.
    std::function<std::optional<raft::SnapshotMeta>(Index)> meta_at;  // Applier::MetaAt()
    std::function<std::optional<Index>()> hold_from;                  // SnapshotSender::HoldFrom()
    std::function<void(Index)> compact_log;                           // RaftDriver::CompactLog()
    std::function<uint64_t()> log_bytes;                              // WalTask::log_bytes()
    std::function<Index()> last_index;                                // WalTask::last_index()
    bool release_at_start = false;  // BootResult::release_log_at_start
  };
  // `log` is the Raft log that startup recovered.
  FlushScheduler(Params params, const raft::InitialState& log, MonoTime now);
  // Requests a flush and releases the WAL if either is due. Does not wait for the disk.
  void Tick(MonoTime now);

 private:
  // A sample of the WAL's growth: `bytes` had been written when `index` was the last entry.
  struct LogPosition {
    Index index;
    uint64_t bytes = 0;
  };
  void Sample(LogPosition end);
  Index IndexBefore(uint64_t bytes) const;
  uint64_t CatchUpBytesMin() const;
  uint64_t CatchUpBytesMax() const;
  void MaybeFlush(MonoTime now);
  void MaybeReleaseLog();

  const Params p_;
  Index snapshot_record_index_;  // Index of the newest snapshot record in the WAL.
  Index released_;  // The WAL has been released below this index.
  Index flush_requested_;  // The applied index at the time of the last flush request.
  MonoTime flush_at_;  // When a flush was last requested, or the store was last seen fully flushed.
  // Set if startup has a long WAL to replay. The store is flushed once this index is applied.
  std::optional<Index> long_replay_end_;
  // These count WAL bytes, starting at the first entry that was recovered at startup.
  uint64_t recovered_bytes_ = 0;
  uint64_t bytes_ = 0;
  uint64_t bytes_at_release_ = 0;
  std::deque<LogPosition> samples_;  // Ordered oldest first, and never empty.
};

}  // namespace mainstay::server
