// The replicated state machine: what each kind of request does to the state. etcd's members do the
// same with the same entries.
//
// Invariants  I1 the rows that a request writes depend only on its entry and on the state before it.
// Threads     "apply".
// Errors      In the reply. A malformed request has no effect and is answered with kInternal.
#pragma once

#include <cstdint>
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

namespace mainstay::server {

// What the request means for the Applier, beside its rows and its reply.
struct ApplyEffects {
  bool over_quota = false;
  bool cluster_changed = false;
  bool migration_step = false;
  bool corruption_cleared = false;  // by the operator: earlier differences no longer count
  bool awaits_removal = false;      // the reply waits until the compacted rows are gone
  std::optional<CompactionBegun> compaction;
};

struct StateMachine {
  // Adds the request's rows to `batch`. `now` only starts the deadlines of leases.
  // REQUIRES: entry.supported.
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
};

// The log's checksums held, so every member has these bytes and skips them. Stopping instead would
// stop the whole cluster, again at every start.
Reply SkipMalformed(const DecodedEntry& entry, Index index);

}  // namespace mainstay::server
