// Writes the keys of a plan into the cluster, stage by stage.
//
// Invariants  I1 A key is written only if it is still as the plan found it. An interrupted run can
//                be repeated.
//             I2 Each Kubernetes object is written at a revision of its own.
//             I3 WritePlan() writes nothing before the plan is saved.
// Limits      A transaction has at most 100 keys and 1 MiB, which servers accept by default. It is
//             split if the server has lower limits. A larger key-value gets a transaction of its
//             own, and is skipped if the server refuses that too.
#pragma once

#include <chrono>
#include <optional>
#include <string>
#include <vector>

#include "cmd/undelete/cluster.h"
#include "cmd/undelete/kubernetes.h"
#include "cmd/undelete/revert_plan.h"
#include "cmd/undelete/saved_plan.h"
#include "cmd/undelete/search.h"

namespace mainstay::undelete {

struct WriteOptions {
  // How long Kubernetes controllers get to see one stage before the next is written.
  std::chrono::nanoseconds settle{};
  bool drop_leases = false;
  std::optional<Fence> fence{};  // If its key changes, nothing more is written.
  // How long one transaction is repeated while the cluster is busy or unavailable.
  std::chrono::nanoseconds patience{};
  // How much history an emergency compaction keeps, or nullopt if the cluster runs none. If it is
  // set, a full store can regain space once its history is that old. "No space" is then retried
  // like any temporary error, and all retries continue for this long in addition to `patience`.
  std::optional<std::chrono::seconds> emergency_retention{};
};

// Writes the items of `plan` that are not skipped. Sets the skip_reason of each item that can no
// longer be written. Returns the keys of the Kubernetes objects that were deleted again right after
// they were restored. After an error, any part of the plan may have been written.
// REQUIRES: saved.saved().
StatusOr<std::vector<std::string>> WritePlan(Cluster& cluster,
                                             SavedPlan& saved,
                                             const WriteOptions& options,
                                             Plan& plan);

// Replaces `plan.current`, keeps its lease, and returns the revision of the write. `identity` is
// the result of IdentityOf() from before the plan's values were read. Returns Aborted if the key has
// changed, and Unknown if it cannot tell whether it has written.
StatusOr<int64_t> WriteRevert(const Cluster& cluster,
                              const std::string& identity,
                              const WriteOptions& options,
                              const RevertPlan& plan);

}  // namespace mainstay::undelete
