// server::FlushScheduler decides when to flush the store to disk, and when to release old WAL
// entries. Releasing entries allows the WAL to delete them. The store has no write-ahead log of its
// own, so a restart replays every WAL entry after the last flush. An entry can therefore be
// released only after a flush has covered it.
//
// Invariants  I1 WAL entries are released only below the store's flushed index. While a follower
//                installs a snapshot, the entries after that snapshot are not released.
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
    // Returns the term and the Raft configuration at an index. See Applier::MetaAt().
    std::function<std::optional<raft::SnapshotMeta>(Index)> meta_at;
    // Returns the index from which the WAL must be kept for a follower that is installing a
    // snapshot, or nullopt if there is no such follower.
    std::function<std::optional<Index>()> hold_from;
    // Tells the Raft core that the WAL entries up to an index are no longer available.
    std::function<void(Index)> compact_log;
    // Returns the total size in bytes of the entries written to the WAL since startup.
    std::function<uint64_t()> log_bytes;
    // Returns the index of the last entry written to the WAL since startup, or 0.
    std::function<Index()> last_index;
    // If true, old WAL entries are released right after startup. See
    // BootResult::release_log_at_start.
    bool release_at_start = false;
  };
  // `log` is the Raft log that startup recovered.
  FlushScheduler(Params params, const raft::InitialState& log, MonoTime now);
  // Requests a flush of the store if one is due, and allows the WAL to delete old entries if that
  // is due. Does not wait for the disk.
  void Tick(MonoTime now);

 private:
  // A sample of the WAL's growth. `bytes` is the total size of the entries up to `index`.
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
  Index released_;  // The WAL may delete the entries below this index.
  Index flush_requested_;  // The applied index at the time of the last flush request.
  // The timer for the next flush runs from this time. It restarts at each flush request, and
  // whenever the store has nothing to flush.
  MonoTime flush_at_;
  // The last index of the WAL replay at startup, if that replay is long. The store is flushed as
  // soon as this index is applied.
  std::optional<Index> long_replay_end_;
  uint64_t recovered_bytes_ = 0;  // Total size of the WAL entries that were recovered at startup.
  uint64_t bytes_ = 0;  // `recovered_bytes_` plus the size of all entries written since startup.
  uint64_t bytes_at_release_ = 0;  // The value of `bytes_` when MaybeReleaseLog() last acted.
  std::deque<LogPosition> samples_;  // Samples of the WAL's growth, oldest first. Never empty.
};

}  // namespace mainstay::server
