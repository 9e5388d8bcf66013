// ReplicationHost is the rest of the member, as the classes in member/replication see it.
#pragma once

#include <cstdint>
#include <vector>

#include "base/common/status.h"
#include "base/common/time_types.h"
#include "base/common/types.h"
#include "member/control/health.h"
#include "member/datadir/pinned_state.h"
#include "raft/output.h"

namespace mainstay::member {

class ReplicationHost {
 public:
  virtual ~ReplicationHost() = default;

  // ---- Called on the raft thread
  //
  // Reports that the follower `peer` needs a snapshot. The host must later pass the driver either a
  // snapshot or a report of kSnapshotFailed. Must not block.
  virtual void OnSnapshotNeeded(MemberId peer) = 0;
  // Reports that some member has lost durable Raft data. Returns the fatal error with which this
  // member stops.
  virtual Status OnConflict(raft::Conflict conflict) = 0;
  // Reports that this member has handed over the leadership that it had in `term`. A fault may have
  // held up lease renewals since `fault_began`, unless that is kNever. Must not block.
  virtual void OnHandedOver(Term term, MonoTime fault_began) = 0;
  // Reports the verdict of a Raft tick. Must not block.
  virtual void OnHealth(const HealthVerdict&) {}

  // ---- Called on the maintenance pool
  //
  // Returns a consistent view of the whole applied state, from which a snapshot can be written.
  virtual PinnedState PinState() = 0;
  // Checks a snapshot that the member `from` has sent. Returns an error if the snapshot must not
  // replace the current store, for example because it holds unrelated data with a lower revision.
  virtual Status AdmitSnapshot(MemberId from, Index index, int64_t revision) = 0;
};

}  // namespace mainstay::member
