// Applies the steps of a live migration. `mainstayctl migrate` sends these steps to a new cluster
// to fill it with the data of a source cluster. Each run of the command is a numbered session. The
// last step, OPEN, lets clients write to the new cluster.
//
// Invariants  I1 The step AWAIT prepares a cluster for a migration, and only an empty cluster
//                accepts AWAIT. Steps that import data are rejected before AWAIT.
//             I2 A step is validated completely before it is applied, so a rejected step has no
//                effect.
//             I3 Once a session has begun, steps of earlier sessions are rejected. To abort, the
//                command begins a new session, and then lifts its block on writes to the source.
//                A delayed OPEN from the old session then fails, so only one cluster is writable.
//             I4 Only the client that began a session can change data in that session.
// Threads     ApplyMigrationStep() runs on the apply thread.
// Sources     proto/migrationpb/migration.proto and docs/migration/live.md.
#pragma once

#include <string>

#include "member/apply/state_machine.h"

namespace migrationpb {
class StepRequest;
}

namespace mainstay::server {

struct MigrationOutcome {
  MigrateResult result;
  // The source cluster's version if this request completed the migration, and otherwise empty. The
  // caller must adopt it as this cluster's version.
  std::string cluster_version = {};
};

// Applies one request from `mainstayctl migrate`. Returns the new migration state, or the reason
// why the request was rejected. REQUIRES: the caller has checked the sender's permissions.
MigrationOutcome ApplyMigrationStep(const StateMachine& state,
                                    const migrationpb::StepRequest& step,
                                    mvcc::WriteContext& context);

}  // namespace mainstay::server
