// server::FlushScheduler: decides when the store is flushed, and releases the part of the WAL that the
// flushed store covers.
//
// Invariants  I1 the WAL is released only below the store's flushed index, and never where a
//                follower that installs a snapshot will need it.
// Threads     "timer": about once a second and whenever the WAL has grown, while the store is sound.
// Limits      Clients choose the size of entries, so each limit in entries has one in bytes beside
//             it (docs/decisions.md, D95 and D103).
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
  // A sample of the WAL's growth: it had `bytes` when its last entry was `index`.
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
  Index snapshot_record_index_;       // the index of the WAL's newest snapshot record
  Index released_;     // the WAL was last released below this index
  Index flush_requested_;  // the applied index when the last flush was requested
  MonoTime flush_at_;
  std::optional<Index> long_replay_end_;  // a flush follows when this is applied
  // Byte counts begin at the first entry that startup recovered.
  uint64_t recovered_bytes_ = 0;
  uint64_t bytes_ = 0;
  uint64_t bytes_at_release_ = 0;
  std::deque<LogPosition> samples_;  // oldest first; never empty
};

}  // namespace mainstay::server
