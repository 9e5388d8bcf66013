// Loads the state that a store holds in addition to the keys: membership, leases, alarms, auth
// state and the Raft configuration. It is loaded at startup and when a snapshot replaces the store.
//
// Threads     All functions run on the caller's thread. Those that take a backend do disk I/O.
// Errors      DataLoss means that a backend entry is invalid.
#pragma once

#include <memory>
#include <string>
#include <string_view>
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

namespace mainstay::member {

inline constexpr std::string_view kMetaBucket = "meta";
inline constexpr std::string_view kConfStateKey = "confState";
// Holds ConfState::places, in the form of raft::PlacesToJson().
inline constexpr std::string_view kPlacesKey = "mainstayPlaces";
inline constexpr std::string_view kStorageVersionKey = "storageVersion";

// Returns the settings with which a member opens the keys of its store. `checkpoint` is the path of
// the store's index checkpoint.
mvcc::Store::Options StoreOptionsOf(const Options& options,
                                    FileSystem& files,
                                    const std::string& checkpoint);

// Loads the membership from the backend snapshot `at`, or from the current state if `at` is null.
StatusOr<std::unique_ptr<membership::Cluster>> LoadCluster(const backend::Backend& backend,
                                                           ClusterId cluster,
                                                           const Options& options,
                                                           const backend::Snapshot* at = nullptr);
// Loads the leases from `backend`.
StatusOr<std::unique_ptr<lease::Lessor>> LoadLessor(const backend::Backend& backend,
                                                    const Options& options,
                                                    MetricRegistry& metrics);
// Validates and returns the keys of the bucket "alarm", for Alarms::Load().
StatusOr<std::vector<std::string>> LoadAlarmKeys(const backend::Backend& backend);
// Loads the users, the roles and the auth settings.
StatusOr<auth::View> LoadUsers(const backend::Backend& backend);
// Loads the Raft configuration. It is empty for a store that has applied no entry.
StatusOr<raft::ConfState> LoadConfState(const backend::Backend& backend);
// Returns the contents of etcd's buckets other than "key", for writing into a snapshot file. They
// are read from the backend snapshot `at`. `applied` is the last Raft entry that `at` includes.
StatusOr<snapshot::BucketEntries> LoadNonKeyBuckets(const backend::Backend& backend,
                                                    const backend::Snapshot* at,
                                                    raft::EntryId applied);

// Overwrites the members stored in `backend` with those in `cluster`, and flushes the backend. Also
// overwrites the cluster version if `cluster` has one. The store must not be in use yet. This is
// for data from etcd 3.5, whose database may list stale members.
Status ReplaceMembers(backend::Backend& backend, const membership::View& cluster);

// Returns `state` as the JSON that etcd 3.7.1 stores in bucket "meta" under the key "confState".
// Empty lists are omitted, and "auto_leave" is always false.
std::string ConfStateToJson(const raft::ConfState& state);
// Parses the JSON that ConfStateToJson() or etcd wrote. Returns DataLoss if the JSON is malformed
// or has an unknown field. Ignoring an unknown field would be unsafe, because the field could list
// more voters.
StatusOr<raft::ConfState> ConfStateFromJson(std::string_view json);

}  // namespace mainstay::member
