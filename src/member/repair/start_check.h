// Applies the rules of split_rules.h before a member starts.
//
// Threads     The function runs on the caller's thread. It does disk I/O, and waits for peers if
//             the data directory is empty or --force-new-cluster is given.
// Sources     docs/concepts/one-cluster.md.
#pragma once

#include "member/datadir/boot.h"

namespace mainstay::member {

// Calls Boot(), unless that could create a second cluster. May first change `options`: it sets
// `join` if the member has lost its data and rejoins, and it clears a `force_new_cluster` that is
// left over from an earlier start.
//
// Returns FailedPrecondition with the operator's next step if a rule keeps the member from
// starting, and otherwise the errors of Boot().
StatusOr<BootResult> BootWithoutSplit(Options& options,
                                      const Environment& env,
                                      const LogOpener& open_log);

}  // namespace mainstay::member
