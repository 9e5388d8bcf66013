// What a step of `mainstayctl migrate` does to the cluster that it fills.
//
// Invariants  I1 only an empty cluster begins to wait, and only a waiting one takes other steps.
//             I2 a step is checked whole first: a refused one has no effect.
//             I3 once a session has begun, no step of an earlier one has an effect. So the command
//                may open the source again without a late step opening this cluster too.
//             I4 only the client that began a session can change data in it.
// Threads     "apply".
// Sources     proto/migrationpb/migration.proto; docs/migration.md.
#pragma once

#include <string>

#include "member/apply/state_machine.h"

namespace migrationpb {
class StepRequest;
}

namespace mainstay::server {

struct MigrationOutcome {
  MigrateResult result;
  std::string cluster_version = {};  // to be set, if it is not empty
};

// REQUIRES: the sender was authorised.
MigrationOutcome ApplyMigrationStep(const StateMachine& state,
                                    const migrationpb::StepRequest& step,
                                    mvcc::WriteContext& context);

}  // namespace mainstay::server
