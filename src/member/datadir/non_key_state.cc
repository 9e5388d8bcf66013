#include "member/datadir/non_key_state.h"

#include <utility>

#include "base/common/coding.h"
#include "base/common/json.h"
#include "base/common/json_writer.h"
#include "member/request/alarms.h"
#include "raft/conf_change.h"
#include "store/auth/store.h"
#include "store/membership/buckets.h"

namespace mainstay::member {
namespace {

constexpr std::string_view kLeaseBucket = "lease";
constexpr std::string_view kMembershipBuckets[] = {"members", "members_removed", "cluster"};

// The lists of a ConfState, in the order in which etcd writes them.
constexpr std::pair<const char*, std::vector<MemberId> raft::ConfState::*> kConfLists[] = {
    {"voters", &raft::ConfState::voters}, {"learners", &raft::ConfState::learners}};

}  // namespace

mvcc::Store::Options StoreOptionsOf(const Options& options,
                                    FileSystem& files,
                                    const std::string& checkpoint) {
  return {.record_cache_bytes = options.budgets.value_cache_bytes,
          .compaction_batch = static_cast<size_t>(options.compaction_batch_limit),
          .step_bytes = options.budgets.apply_step_bytes,
          .batch_event_bytes_max = options.budgets.batch_event_bytes,
          .sort_bytes_max = options.budgets.sort_bytes,
          .held_view_bytes_max = options.held_view_bytes_max,
          .reader_growth_bytes_max = options.reader_growth_bytes(),
          .index_checkpoint = {&files, checkpoint}};
}

StatusOr<std::unique_ptr<membership::Cluster>> LoadCluster(const backend::Backend& backend,
                                                           ClusterId cluster,
                                                           const Options& options,
                                                           const backend::Snapshot* at) {
  auto out = std::make_unique<membership::Cluster>(
      membership::Cluster::Options{.learners_max = options.learners_max});
  out->SetClusterId(cluster);
  for (const std::string_view bucket : kMembershipBuckets) {
    MS_RETURN_IF_ERROR(backend::ForEachBucketEntry(
        backend, at, bucket, [&](std::string_view key, std::string_view value) {
          return out->LoadEntry(bucket, key, value);
        }));
  }
  return out;
}

StatusOr<std::unique_ptr<lease::Lessor>> LoadLessor(const backend::Backend& backend,
                                                    const Options& options,
                                                    MetricRegistry& metrics) {
  lease::LessorOptions lessor;
  // As in etcd, the shortest TTL is 1.5 election timeouts, so that a lease can outlast an election.
  lessor.min_ttl_seconds = lease::MinTtlSeconds(
      static_cast<int>(options.election_timeout / options.heartbeat), options.heartbeat);
  // An expired lease is proposed for revocation again after this time. By then, the first proposal
  // has been applied or has timed out, so an earlier retry would mostly add duplicates.
  lessor.revoke_retry = options.request_timeout();
  lessor.checkpoints = options.lease_checkpoint;
  lessor.hint_interval = options.lease_hint_interval;
  // The backend does not say when a lease was granted, so each counts as changed at this index. A
  // hint (a remaining TTL in the Raft log) from before it is ignored, because it may predate a
  // renewal or a new grant, and would end the lease early.
  lessor.loaded_index = backend.applied().index;
  // Clients cannot renew while this process is paused, so that time must not expire their leases.
  lessor.discount_pauses = true;
  auto out = std::make_unique<lease::Lessor>(lessor, metrics);
  MS_RETURN_IF_ERROR(backend::ForEachBucketEntry(
      backend, nullptr, kLeaseBucket,
      [&](std::string_view key, std::string_view value) { return out->LoadEntry(key, value); }));
  return out;
}

StatusOr<std::vector<std::string>> LoadAlarmKeys(const backend::Backend& backend) {
  std::vector<std::string> out;
  // Validate the keys by loading them into a throwaway Alarms object. This rejects a received
  // snapshot with an invalid alarm before the snapshot replaces the current store.
  MetricRegistry unused;
  Alarms checked(unused);
  MS_RETURN_IF_ERROR(backend::ForEachBucketEntry(
      backend, nullptr, kAlarmBucket,
      [&](std::string_view key, std::string_view) { return checked.Load(out.emplace_back(key)); }));
  return out;
}

StatusOr<auth::View> LoadUsers(const backend::Backend& backend) {
  auth::View out;
  for (const std::string_view bucket : auth::kBuckets) {
    MS_RETURN_IF_ERROR(backend::ForEachBucketEntry(
        backend, nullptr, bucket, [&](std::string_view key, std::string_view value) {
          return auth::LoadEntry(bucket, key, value, &out);
        }));
  }
  return out;
}

StatusOr<raft::ConfState> LoadConfState(const backend::Backend& backend) {
  std::string json;
  MS_ASSIGN_OR_RETURN(const bool found,
                      backend.Get(nullptr, backend::StateKey(kMetaBucket, kConfStateKey), &json));
  if (found) {
    MS_ASSIGN_OR_RETURN(raft::ConfState state, ConfStateFromJson(json));
    // A store from etcd or from a restore has no places yet. Malformed ones must not count as none,
    // because a directory that has lost its data could then vote again.
    MS_ASSIGN_OR_RETURN(const bool has_places,
                        backend.Get(nullptr, backend::StateKey(kMetaBucket, kPlacesKey), &json));
    const auto places = has_places ? raft::PlacesFromJson(json) : raft::Places();
    if (!places) {
      return DataLoss("the stored places are malformed: " + json);
    }
    state.places = *places;
    return state;
  }
  // A cluster's first entry is a configuration change. Without the result, Raft would not know its
  // voters.
  if (const Index at = backend.applied().index; at != Index(0)) {
    return DataLoss("the store is at index " + std::to_string(at.value()) +
                    " but holds no configuration");
  }
  return raft::ConfState{};
}

StatusOr<snapshot::BucketEntries> LoadNonKeyBuckets(const backend::Backend& backend,
                                                    const backend::Snapshot* at,
                                                    raft::EntryId applied) {
  snapshot::BucketEntries buckets;
  for (const std::string_view bucket : {"alarm", "auth", "authRoles", "authUsers", "cluster",
                                        "lease", "members", "members_removed", "meta"}) {
    MS_RETURN_IF_ERROR(backend::ForEachBucketEntry(
        backend, at, bucket, [&](std::string_view key, std::string_view value) {
          buckets[std::string(bucket)].emplace(key, value);
          return absl::OkStatus();
        }));
  }
  // etcd replays its WAL from the position under these two keys. Mainstay stores that elsewhere.
  std::string index;
  AppendBE64(&index, applied.index.value());
  std::string term;
  AppendBE64(&term, applied.term.value());
  buckets["meta"]["consistent_index"] = index;
  buckets["meta"]["term"] = term;
  // Omit Mainstay's own metadata, which is the places. They name this cluster's data directories. A
  // restored cluster usually has the same member IDs, and its new directories would be displaced.
  std::erase_if(buckets["meta"],
                [](const auto& entry) { return entry.first.starts_with("mainstay"); });
  return buckets;
}

Status ReplaceMembers(backend::Backend& backend, const membership::View& cluster) {
  backend::WriteBatch batch;
  for (const std::string_view bucket : {membership::kMembersBucket, membership::kRemovedBucket}) {
    MS_RETURN_IF_ERROR(backend::ForEachBucketEntry(backend, nullptr, bucket,
                                                   [&](std::string_view key, std::string_view) {
                                                     backend::DeleteBucketEntry(batch, bucket, key);
                                                     return absl::OkStatus();
                                                   }));
  }
  for (const auto& [id, member] : cluster.members) {
    backend::PutBucketEntry(batch, membership::kMembersBucket, HexId(id.value()),
                            membership::MemberToJson(member));
  }
  for (const MemberId id : cluster.removed) {
    backend::PutBucketEntry(batch, membership::kRemovedBucket, HexId(id.value()), "removed");
  }
  // A source without a version must not erase the one that the store has.
  if (!cluster.cluster_version.empty()) {
    backend::PutBucketEntry(batch, membership::kClusterBucket, membership::kClusterVersionKey,
                            cluster.cluster_version);
  }
  MS_RETURN_IF_ERROR(backend.Write(batch, backend.applied()));
  return backend.Flush();
}

std::string ConfStateToJson(const raft::ConfState& state) {
  JsonWriter out = JsonObject(JsonEscapes::kMarshal);
  for (const auto& [name, list] : kConfLists) {
    if (!(state.*list).empty()) {
      out.Key(name).BeginArray();
      for (const MemberId id : state.*list) {
        out.Value(id.value());
      }
      out.End();
    }
  }
  return out.Add("auto_leave", false).Finish();
}

StatusOr<raft::ConfState> ConfStateFromJson(std::string_view json) {
  const Json object(json);
  std::vector<std::string> unknown = object.FieldNames();
  raft::ConfState out;
  for (const auto& [name, list] : kConfLists) {
    for (const Json& id : object[name].Items()) {
      (out.*list).emplace_back(id.Unsigned());
    }
    std::erase(unknown, name);
  }
  std::erase(unknown, "auto_leave");
  // "auto_leave" belongs to a joint configuration, which Mainstay does not support.
  if (object["auto_leave"].Bool() || !object.ok() || !unknown.empty()) {
    return DataLoss("the stored confState is not a valid configuration: " + std::string(json));
  }
  return out;
}

}  // namespace mainstay::member
