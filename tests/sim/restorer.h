// Restorer acts as an operator who runs `mainstayutl restore`. It restores from the simulated
// backup target with the production code, and compares each result with the History.
#pragma once

#include "backup/restore/rebuild.h"
#include "tests/sim/archive_checker.h"

namespace mainstay::sim {

class Restorer {
 public:
  Restorer(Cluster& cluster,
           testing::Bucket& bucket,
           const ArchiveChecker& archive,
           BackupCounts& counts)
      : cluster_(cluster),
        world_(cluster.world),
        bucket_(bucket),
        archive_(archive),
        counts_(counts) {}

  // Restores the newest state or a random revision. The restore may fail only if the target lacks
  // the objects that it needs.
  void RestoreAny();
  // Restores the newest state into a data directory, and starts a member on it. The member must
  // have the cluster's revision, hash and leases, and must accept a write.
  // REQUIRES: The cluster is healthy and has been idle for several rounds of WAL archiving.
  void RestoreAndStartMember();

 private:
  // Writes the state at `moment` to a snapshot file on `disk`, and compares it with the History.
  StatusOr<backup::Rebuilt> RebuildAndCompare(const backup::Moment& moment, Disk& disk);
  Status CompareSnapshot(const backup::Rebuilt& rebuilt, Disk& disk);
  Status StartRestoredMember();

  Cluster& cluster_;
  World& world_;
  testing::Bucket& bucket_;
  const ArchiveChecker& archive_;
  BackupCounts& counts_;
};

}  // namespace mainstay::sim
