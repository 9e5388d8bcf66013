// member::FlushScheduler decides when to flush the store to disk, and when to release old WAL
// entries. Releasing entries allows the WAL to delete them. The store has no write-ahead log of its
// own, so a restart replays every WAL entry after the last flush. An entry can therefore be
// released only after a flush has covered it.
//
// A leader keeps more of the WAL than a restart needs, because a follower that lacks a released
// entry needs a whole snapshot. The disk plan (member/control/disk_plan.h) limits that extra WAL.
//
// Invariants  I1 WAL entries are released only below the store's flushed index. While a follower
//                installs a snapshot, the entries after that snapshot are not released, unless the
//                disk is full or the follower is so slow that Host::HoldFrom() gives it up.
// Threads     Tick() runs on the timer thread, about once per second and whenever the WAL has
//             grown. It is not called while the store is faulty.
// Limits      Clients control the size of entries, so every limit on the number of entries is
//             paired with a limit in bytes (decisions D95 and D103).
#pragma once

#include <cstdint>
#include <deque>
#include <optional>

#include "member/context/context.h"
#include "member/datadir/store_registry.h"

namespace mainstay::member {

class FlushScheduler {
 public:
  // The rest of the member, as the scheduler sees it.
  class Host {
   public:
    virtual ~Host() = default;
    // Returns the term and the Raft configuration at `index`. See Applier::MetaAt().
    virtual std::optional<raft::SnapshotMeta> MetaAt(Index index) = 0;
    // Returns the index from which the WAL must be kept for a follower that is installing a
    // snapshot, or nullopt if there is no such follower.
    virtual std::optional<Index> HoldFrom() = 0;
    // Tells the Raft core that the WAL entries up to `index` are no longer available.
    virtual void CompactLog(Index index) = 0;
  };
  // `log` is the Raft log that startup recovered. `release_at_start` asks for a release without
  // waiting for new writes, because the disk is nearly full or the WAL exceeds --max-wals. A member
  // that restarts often might otherwise never delete a segment.
  FlushScheduler(const Context& context,
                 Host& host,
                 StoreRegistry& stores,
                 const raft::InitialState& log,
                 bool release_at_start);
  // Requests a flush of the store and allows the WAL to delete old entries. Each step happens only
  // if it is due. Does not wait for the disk.
  void Tick(MonoTime now);

 private:
  // The size of the WAL at one Raft index. `bytes` is the total size of the entries up to `index`.
  struct LogPosition {
    Index index;
    uint64_t bytes = 0;
  };
  void Sample(LogPosition end);
  Index IndexBefore(uint64_t bytes) const;
  uint64_t CatchUpBytesMin() const;
  uint64_t CatchUpBytesMax() const;
  uint64_t AwaitedBytesMax() const;
  // With `forced`, these act earlier than usual, because disk space is short.
  void MaybeFlush(MonoTime now, bool forced);
  void MaybeReleaseLog(bool forced);

  const Context& c_;
  Host& host_;
  StoreRegistry& stores_;
  Index snapshot_record_index_;  // Index of the newest snapshot record in the WAL.
  Index released_;               // The WAL may delete the entries below this index.
  // While disk space is short, the time of the next flush and release.
  MonoTime next_cleanup_{0};
  Index flush_requested_;  // The applied index at the time of the last flush request.
  // The time of the last flush request, or the last time that the store had nothing to flush. The
  // next flush is due at most kUnflushedTimeMax later.
  MonoTime flush_at_;
  // The index of the last entry to replay at startup. Set only if there are many entries to replay.
  // The store is flushed as soon as this entry is applied, so that another restart need not replay
  // them again.
  std::optional<Index> long_replay_end_;
  uint64_t recovered_bytes_ = 0;  // Total size of the WAL entries that were recovered at startup.
  uint64_t bytes_ = 0;  // `recovered_bytes_` plus the size of all entries written since startup.
  // The value of `bytes_` when MaybeReleaseLog() last allowed the WAL to delete entries.
  uint64_t bytes_at_release_ = 0;
  // The WAL's size at selected indexes, oldest first. IndexBefore() uses these samples to convert a
  // limit in bytes to a Raft index. Never empty.
  std::deque<LogPosition> samples_;
};

}  // namespace mainstay::member
