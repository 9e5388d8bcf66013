// What a store holds beside the keys, read into its owners: at boot, and when a leader's snapshot
// replaces the store.
//
// Errors   DataLoss for rows that make no sense.
// Threads  The caller's; touches the disk.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "base/common/metrics.h"
#include "base/common/status.h"
#include "member/state/options.h"
#include "raft/types.h"
#include "store/auth/view.h"
#include "store/backend/backend.h"
#include "store/lease/lessor.h"
#include "store/membership/cluster.h"
#include "store/mvcc/store.h"
#include "store/snapshot/export.h"

namespace mainstay::server {

StatusOr<std::unique_ptr<membership::Cluster>> LoadCluster(const backend::Backend& backend,
                                                           ClusterId cluster,
                                                           const Options& options,
                                                           const backend::Snapshot* at = nullptr);
StatusOr<std::unique_ptr<lease::Lessor>> LoadLessor(const backend::Backend& backend,
                                                    const mvcc::Store& store,
                                                    const Options& options,
                                                    MetricRegistry& metrics);
// The keys of bucket `alarm`, for Alarms::Load().
StatusOr<std::vector<std::string>> LoadAlarmKeys(const backend::Backend& backend);
StatusOr<auth::View> LoadUsers(const backend::Backend& backend);
// The configuration is empty if the store is at index 0.
StatusOr<raft::ConfState> LoadConfState(const backend::Backend& backend);
// What a database image has beside the keys. `applied` is where the store stands at `at`.
StatusOr<snapshot::BucketEntries> LoadImageRows(const backend::Backend& backend,
                                             const backend::Snapshot* at,
                                             raft::EntryId applied);

// Gives a store that is not in use yet the members of `cluster`, and its version if it has one.
// Flushes.
Status ReplaceMembers(backend::Backend& backend, const membership::View& cluster);

}  // namespace mainstay::server
