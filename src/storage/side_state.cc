#include "storage/side_state.h"

#include <utility>

#include "auth/store.h"
#include "request/alarms.h"
#include "storage/conf_state_json.h"

namespace mainstay::server {
namespace {

constexpr std::string_view kLeaseBucket = "lease";
constexpr std::string_view kMembershipBuckets[] = {"members", "members_removed", "cluster"};

}  // namespace

StatusOr<std::unique_ptr<membership::Cluster>> LoadCluster(const backend::Backend& backend,
                                                           ClusterId cluster,
                                                           const Options& options) {
  auto out = std::make_unique<membership::Cluster>(
      membership::Cluster::Options{.learners_max = options.learners_max});
  out->SetClusterId(cluster);
  for (const std::string_view bucket : kMembershipBuckets) {
    MS_RETURN_IF_ERROR(backend::ForEachRow(backend, nullptr, bucket,
                                           [&](std::string_view key, std::string_view value) {
                                             return out->LoadRow(bucket, key, value);
                                           }));
  }
  return out;
}

StatusOr<std::unique_ptr<lease::Lessor>> LoadLessor(const backend::Backend& backend,
                                                    const mvcc::Store& store,
                                                    const Options& options,
                                                    MetricRegistry& metrics) {
  lease::LessorOptions lessor;
  lessor.min_ttl_seconds = lease::MinTtlSeconds(
      static_cast<int>(options.election_timeout / options.heartbeat), options.heartbeat);
  lessor.revoke_retry = options.request_timeout();
  lessor.checkpoints = options.lease_checkpoint;
  auto out = std::make_unique<lease::Lessor>(lessor, metrics);
  MS_RETURN_IF_ERROR(backend::ForEachRow(
      backend, nullptr, kLeaseBucket,
      [&](std::string_view key, std::string_view value) { return out->LoadRow(key, value); }));
  store.ForEachLeasedKey([&](std::string_view key, LeaseId id) { out->LoadAttachment(key, id); });
  return out;
}

StatusOr<std::vector<std::string>> LoadAlarmKeys(const backend::Backend& backend) {
  std::vector<std::string> out;
  MS_RETURN_IF_ERROR(backend::ForEachRow(backend, nullptr, kAlarmBucket,
                                         [&](std::string_view key, std::string_view) {
                                           out.emplace_back(key);
                                           return absl::OkStatus();
                                         }));
  return out;
}

StatusOr<auth::View> LoadUsers(const backend::Backend& backend) {
  auth::View out;
  for (const std::string_view bucket : auth::kBuckets) {
    MS_RETURN_IF_ERROR(backend::ForEachRow(backend, nullptr, bucket,
                                           [&](std::string_view key, std::string_view value) {
                                             return auth::LoadRow(bucket, key, value, &out);
                                           }));
  }
  return out;
}

StatusOr<raft::ConfState> LoadConfState(const backend::Backend& backend) {
  std::string json;
  MS_ASSIGN_OR_RETURN(const bool found,
                      backend.Get(nullptr, backend::StateKey(kMetaBucket, kConfStateKey), &json));
  if (found) {
    return ConfStateFromJson(json);
  }
  if (const Index at = backend.applied().index; at != Index(0)) {
    return DataLoss("the store is at index " + std::to_string(at.value()) +
                    " but holds no configuration");
  }
  return raft::ConfState{};
}

}  // namespace mainstay::server
