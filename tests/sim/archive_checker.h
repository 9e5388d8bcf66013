// ArchiveChecker observes every request that the members execute on the backup target. It tracks
// which revisions the stored objects make restorable, and fails the run in these cases:
//   - A deletion makes a revision unrestorable that the retention settings promise to keep.
//   - A member deletes the manifest of one of the two newest backups.
//   - A member deletes the snapshot of a complete backup, and no fault or race explains it.
//   - The archived WAL gets a gap although a healthy member has the missing entries.
//   - A member writes outside the cluster's directory on the target.
//
// A full backup consists of two objects, a snapshot and a manifest. An archived WAL segment is one
// object. A backup::Label, which is part of each object's name, identifies the backup or segment.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "backup/format/archive.h"
#include "tests/sim/backup_counts.h"
#include "tests/sim/cluster.h"
#include "tests/support/bucket.h"

namespace mainstay::sim {

class ArchiveChecker {
 public:
  // `log_every` and `keep_log` are the members' --backup-log-every and --backup-keep-log.
  ArchiveChecker(Cluster& cluster,
                 testing::Bucket& bucket,
                 Span log_every,
                 Span keep_log,
                 BackupCounts& counts);

  // Records that the bucket has executed a request of the member on `node`.
  void OnExecuted(Node& node, const testing::Bucket::Request& request);
  // Records that a fault has delayed or failed a request of the member on `node`.
  void OnDisturbed(const Node& node);

  // Returns true if the stored objects suffice to restore `revision`, so that a restore must
  // succeed.
  bool IsRestorable(int64_t revision) const;
  // Returns the newest revision that the newest full backup and the segments after it reach.
  // Returns 0 if there is no backup.
  int64_t NewestRevision() const;
  // Returns true if nothing on the target is newer than NewestRevision(). A restore of the newest
  // state must then succeed.
  bool NewestIsRestorable() const;
  // Returns the revision of the oldest full backup, or 0 if there is none.
  int64_t OldestRevision() const { return backups_.empty() ? 0 : backups_.begin()->revision; }
  // Returns the time at which the last full backup was completed.
  MonoTime backed_up_at() const { return backed_up_at_; }

 private:
  // What the checker knows about one member's use of the backup lease.
  struct Participant {
    // The time since which the member has been healthy and has read the backup lease in each round
    // of WAL archiving. It is kNever if that is not the case now.
    MonoTime steady_since = kNever;
    MonoTime read_at{0};
    uint64_t incarnation = 0;
    uint64_t term = 0;
    uint64_t lease_writes_seen = 0;  // The value of `lease_writes_` at the member's last read.
  };

  void OnLeaseRead(Node& node);
  void OnLeaseWritten(const Node& node);
  void OnSnapshotRemoved(const backup::Label& label);
  void OnStored(const Node& node, const backup::Label& label);
  void OnRemoved(const Node& node, const backup::Label& label);
  // Fails the run if the gap that `writer` has left before `label` was avoidable.
  void CheckGap(const Node& writer, const backup::Label& label);
  // Returns true if the WAL of the member on `node` can continue the archived WAL.
  bool CanContinue(Node& node);
  // Returns the position up to which the archived WAL can be replayed on the backup `base`.
  backup::Label ReachOf(const backup::Label& base) const;
  // Returns, indexed by revision, whether replaying the archived WAL on some backup reaches it.
  std::vector<bool> ReplayableRevisions() const;

  Cluster& cluster_;
  World& world_;
  testing::Bucket& bucket_;
  const Span log_every_;
  const Span keep_log_;
  BackupCounts& counts_;
  std::vector<Participant> participants_;
  std::string directory_;  // The cluster's directory on the target. Empty until the first write.
  // The stored snapshots, each with the value of `disturbances_` at the time it was stored.
  std::map<backup::Label, uint64_t> snapshots_;
  // Counts the faults of requests to the target, the changes of the backup lease's holder, and the
  // snapshots that a previous holder stores.
  uint64_t disturbances_ = 0;
  std::set<backup::Label> segments_;
  // The backups that have a manifest and a snapshot, and those that have only a manifest.
  std::set<backup::Label> backups_, incomplete_;
  MonoTime backed_up_at_{0};
  // The object at which the archived WAL ends, and the time at which that object was stored.
  std::optional<backup::Label> end_;
  MonoTime end_stored_at_{0};
  int lease_writer_ = -1;
  uint64_t lease_writes_ = 0;
  // The last time that a member overwrote a version of the backup lease that it had not read.
  MonoTime raced_at_{0};
  // The difference between the time in the last stored label and the simulator's time, and how
  // often that difference has jumped.
  std::optional<Span> label_clock_offset_;
  int label_clock_jumps_ = 0;
};

}  // namespace mainstay::sim
