#include "member/replication/wal_task.h"

#include <algorithm>

#include "base/common/check.h"
#include "base/common/failpoint.h"
#include "base/env/this_thread.h"
#include "member/datadir/data_dir.h"

namespace mainstay::member {

Status WalTask::Write(const WalItem& item) {
  // In a shortage, the WAL writes short segments without preallocation, so it can free space
  // sooner.
  MS_RETURN_IF_ERROR(log_.SaveSpace(c_.shared.disk.short_of_space()));
  if (item.install) {
    // The old store is deleted after the installation, so the new store must not be behind it.
    MS_CHECK_GE(item.install->meta.index.value(), c_.shared.applied_index.load());
  }
  // A snapshot that replaces a faulty store leaves the WAL alone. The WAL is intact, and may hold
  // acknowledged entries beyond the snapshot.
  if (item.install && item.install->keeps_log) {
    MS_RETURN_IF_ERROR(
        SetCurrentStore(c_.files, c_.member_dir, item.install->store_dir, item.install->meta.id()));
    c_.shared.repair.Advance(RepairEvent::kStoreSwitched);
    c_.shared.raft.Wake();
  } else if (item.install) {
    // Accepting a snapshot advances the commit index, so there must be a new hard state.
    MS_CHECK(item.hard_state);
    MS_RETURN_IF_ERROR(Install(*item.install, *item.hard_state));
  }
  if (!item.entries.empty() || item.hard_state) {
    MS_RETURN_IF_ERROR(log_.Append(item.entries, item.hard_state));
  }
  if (item.snapshot_record) {
    MS_FAILPOINT(raftBeforeWALSaveSnaphot);
    MS_RETURN_IF_ERROR(log_.MarkSnapshot(*item.snapshot_record));
  }
  if (item.release_below != Index(0)) {
    // A restart replays the entries that the store has not flushed, so they must stay in the WAL.
    MS_CHECK_LE(item.release_below, stores_.backend()->flushed_applied_index());
    MS_RETURN_IF_ERROR(log_.Release(item.release_below));
  }
  return absl::OkStatus();
}

// Installs a snapshot in two steps. First the snapshot's store becomes the current store, and then
// the WAL's old entries are discarded. If the process crashes between the steps, the next startup
// performs the second step (see FinishInstall() in member/datadir/boot.cc). In the other order, a
// crash would leave the old store without the entries that follow it.
Status WalTask::Install(const WalItem::Install& install, const raft::HardState& state) {
  MS_FAILPOINT(raftBeforeSaveSnap);
  MS_RETURN_IF_ERROR(
      SetCurrentStore(c_.files, c_.member_dir, install.store_dir, install.meta.id()));
  MS_FAILPOINT(raftAfterSaveSnap);
  MS_RETURN_IF_ERROR(log_.Restart(install.meta, state));
  MS_FAILPOINT(raftAfterWALRelease);
  return absl::OkStatus();
}

bool WalTask::RunOnce() {
  if (c_.shared.fatal.raised() || !c_.shared.wal_queue.PopAll(&popped_)) {
    return false;
  }
  // The health check counts the WAL as stalled if this thread has work and uses no processor time,
  // as on a hung disk. The scope marks that work.
  const Activity::Scope working(c_.shared.health.wal);
  // Clients wait for this write, so background jobs such as snapshots should yield the processor.
  NoteUrgentWork();
  MS_FAILPOINT(raftBeforeSave);
  uint64_t seq = 0;
  uint64_t bytes = 0;
  Index last = Index(c_.shared.wal_last_index.load());
  bool must_sync = false;
  Status status;
  for (const WalItem& item : popped_) {
    status = Write(item);
    if (!status.ok()) {
      break;
    }
    must_sync = must_sync || item.must_sync;
    seq = std::max(seq, item.seq);
    for (const raft::Entry& entry : item.entries) {
      bytes += entry.cost_bytes();
      last = entry.index;
    }
  }
  if (status.ok()) {
    // Even if no sync is needed, write the data to the file, so that the latest commit index
    // survives a process crash. A restarted member can then apply those entries without waiting for
    // a leader.
    status = must_sync ? log_.Sync() : log_.Write();
  }
  popped_.clear();
  if (!status.ok()) {
    c_.shared.fatal.Raise(status);
    return false;
  }
  MS_FAILPOINT(raftAfterSave);
  c_.shared.wal_bytes.fetch_add(bytes, std::memory_order_relaxed);
  c_.shared.wal_last_index.store(last.value(), std::memory_order_release);
  // Let the timer thread free disk space now. Its regular run once a second is not enough, because
  // large requests write hundreds of megabytes in that time. Space is freed in whole segments, so a
  // few wake-ups for each segment are enough.
  if (unreported_bytes_ += bytes; unreported_bytes_ >= c_.options.wal_segment_bytes / 4) {
    unreported_bytes_ = 0;
    c_.shared.wal_grew.store(true);
    c_.shared.timer.Wake();
  }
  // `seq` is the number by which the Raft core knows a write. Publishing it releases the votes and
  // acknowledgments that wait for that write (I1). Items that do not come from the core, such as a
  // release of old segments, have no number. Storing their 0 would move the persisted position
  // backward.
  if (seq != 0) {
    c_.shared.persisted_seq.store(seq, std::memory_order_release);
    c_.shared.raft.Wake();
  }
  return true;
}

}  // namespace mainstay::member
