// The replicated state machine. It defines the effect of each type of request on the store. An etcd
// member produces the same result from the same entries, except that it skips the changes of the
// prefix quotas and the lease hints. A hint is a lease's remaining TTL, which members keep only in
// memory, so that the next leader does not restart the full TTL.
//
// Invariants  I1 The backend entries that a request writes depend only on its Raft entry and on the
//                state before it. Otherwise the members would diverge, and so would a member that
//                replays its WAL.
// Threads     Apply() runs on the apply thread.
// Errors      Errors are returned in the reply. A malformed request has no effect and fails with
//             kInternal.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>

#include "base/env/clock.h"
#include "member/apply/compaction_hashes.h"
#include "member/request/alarms.h"
#include "member/request/authorize.h"
#include "member/request/entry_codec.h"
#include "member/request/reply.h"
#include "member/state/logins.h"
#include "store/backend/backend.h"
#include "store/lease/lessor.h"
#include "store/membership/cluster.h"
#include "store/mvcc/store.h"

namespace mainstay::member {

class ExpansionGuard;

// The follow-up work that Applier must do after a request was applied.
struct ApplyEffects {
  bool over_quota = false;  // The request was applied, although it exceeded this member's quota.
  bool cluster_changed = false;
  // True if the request disarmed a CORRUPT alarm. The applier then discards the past checksums
  // (StateHash) that members compare to detect corruption. Otherwise the mismatch that raised the
  // alarm would be detected again.
  bool corruption_cleared = false;
  // True for a Compact request with `physical` set, whose reply must wait until the compacted
  // revisions are removed.
  bool awaits_removal = false;
  std::optional<CompactionBegun> compaction;
};

// References to all parts of the replicated state.
struct StateMachine {
  // Applies the request in `entry`, adds its writes to `batch` and returns the reply. `now` is used
  // only for in-memory deadlines, such as those of leases. REQUIRES: entry.supported.
  Reply Apply(const DecodedEntry& entry,
              Index index,
              MonoTime now,
              backend::WriteBatch& batch,
              ApplyEffects* effects) const;

  mvcc::Store& store;
  lease::Lessor& lessor;
  membership::Cluster& cluster;
  Alarms& alarms;
  auth::Store& users;
  Logins& logins;
  const Authorizer& authorizer;
  MemberId self;
  int64_t quota_bytes;
  // Some small requests write much more than their own size ("expansion"): a range delete, a lease
  // revocation, or a put with ignore_value. On a full disk that write would fail, and the member
  // would exit at the same entry after every restart. If this guard is set and finds too little
  // space, the request has no effect, and the caller must apply it again later.
  ExpansionGuard* expansion = nullptr;
  std::function<void(const backend::WriteBatch&)> on_step = nullptr;  // See mvcc::WriteContext.
};

// Logs a malformed Raft entry and returns the error reply for it. Skipping the entry is safe. The
// entry passed the WAL's checksum, so every Mainstay member has the same bytes and skips it too.
// (etcd panics at an entry that it cannot parse.) A fatal error instead would stop all members,
// again after every restart.
Reply SkipMalformed(const DecodedEntry& entry, Index index);

}  // namespace mainstay::member
