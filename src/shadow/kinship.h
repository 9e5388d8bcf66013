// Compares the shadow's copy with etcd by their content, and decides whether etcd's data may replace
// the copy. It needs a few dozen small reads, and no snapshot.
//
// Invariants  I1 A copy that has writes is given up only for a history that is proved to come from it,
//                and has at least half as many keys.
// Threads     CompareWithEtcd() blocks. The other functions are pure.
// Sources     docs/dev/backups.md#another-history.
#pragma once

#include <cstdint>

#include "backup/restore/proof.h"
#include "shadow/etcd_client.h"

namespace mainstay::shadow {

// Compares `copy` with the member at `endpoint`, as of that member's last observation. Errors of
// both are passed on. If etcd compacts meanwhile, the result rests on fewer of its old revisions. If
// those decide nothing, it is etcd's error.
StatusOr<backup::Comparison> CompareWithEtcd(const mvcc::ReadView& copy, Endpoint& endpoint);

// Returns true if `found` fits an etcd that has only gone on while the shadow was away. That takes
// less than a proof, because etcd's Raft log has shown no break either. `is_faulty` says that the
// copy is known to have wrong values.
bool FitsGap(const backup::Comparison& found, bool is_faulty);

// Returns true if `found` proves that the etcd of `seen` was restored from the copy's history, or if
// it has all that the copy has.
bool DescendsFromCopy(const backup::Comparison& found, const Observation& seen);

}  // namespace mainstay::shadow
