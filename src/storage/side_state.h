// What a store holds beside the keys, read into its owners: at boot, and when a leader's snapshot
// replaces the store.
//
// Errors   DataLoss for rows that make no sense.
// Threads  The caller's; touches the disk.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "auth/view.h"
#include "backend/backend.h"
#include "common/metrics.h"
#include "common/status.h"
#include "lease/lessor.h"
#include "membership/cluster.h"
#include "mvcc/store.h"
#include "raft/types.h"
#include "request/options.h"
#include "snapshot/export.h"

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
StatusOr<snapshot::BucketRows> LoadImageRows(const backend::Backend& backend,
                                             const backend::Snapshot* at,
                                             raft::EntryId applied);

// Gives a store that is not in use yet the members of `cluster`, and its version if it has one.
// Flushes.
Status ReplaceMembers(backend::Backend& backend, const membership::View& cluster);

}  // namespace mainstay::server
