#include "cmd/undelete/revert_plan.h"

#include <optional>

#include "fmt/format.h"

#include "kube/objects.h"
#include "kube/revert.h"

namespace mainstay::undelete {
namespace {

// Returns true if an API server may have written `kv`. Other applications store JSON manifests too.
bool MayBeStoredObject(const kube::Layout& layout, const mvccpb::KeyValue& kv) {
  const kube::ObjectMetadata metadata = kube::ReadObjectMetadata(kv.value());
  return layout.ResourceOf(kv.key()).empty() ? metadata.is_object && !kv.value().starts_with('{')
                                             : metadata.is_object || metadata.opaque;
}

Status PlanObjectRevert(const Cluster& cluster,
                        const kube::Layout& layout,
                        const mvccpb::KeyValue& earlier,
                        RevertPlan& plan) {
  MS_ASSIGN_OR_RETURN(const auto found,
                      cluster.Get(layout.KeyOf("customresourcedefinitions.apiextensions.k8s.io",
                                               layout.ResourceOf(earlier.key()))));
  const mvccpb::KeyValue definition = found.value_or(mvccpb::KeyValue());
  MS_ASSIGN_OR_RETURN(const KeyHistoryResponse now, cluster.Describe());
  MS_ASSIGN_OR_RETURN(plan.value, kube::RevertObject({plan.current.value(), earlier.value(),
                                                      definition.value(), now.time_ms() / 1000}));
  if (definition.mod_revision() > earlier.mod_revision()) {
    plan.notes.emplace_back(
        "The CustomResourceDefinition has changed since. Check that the result fits its schema.");
  }
  if (const auto owners = kube::ReadObjectMetadata(plan.value).owners; !owners.empty()) {
    plan.notes.push_back(
        fmt::format("The {} {} owns this object and may change it again. If so, revert the owner.",
                    owners[0].kind, owners[0].name));
  }
  return absl::OkStatus();
}

}  // namespace

StatusOr<RevertPlan> PlanRevert(const Cluster& cluster,
                                const kube::Layout& layout,
                                const mvccpb::KeyValue& earlier) {
  MS_ASSIGN_OR_RETURN(const auto current, cluster.Get(earlier.key()));
  if (!current) {
    return FailedPrecondition("it has been deleted; bring it back with `mainstayctl undelete`");
  }
  RevertPlan plan{*current, earlier.value()};
  if (MayBeStoredObject(layout, *current) || MayBeStoredObject(layout, earlier)) {
    MS_RETURN_IF_ERROR(PlanObjectRevert(cluster, layout, earlier, plan));
  } else if (current->create_revision() != earlier.create_revision()) {
    plan.notes.emplace_back("The key has been deleted and created again since.");
  }
  if (current->lease() != earlier.lease()) {
    plan.notes.push_back(
        current->lease() == 0
            ? "The key had a lease then. It stays without one."
            : fmt::format("The key keeps its current lease {:016x}, and expires with it.",
                          current->lease()));
  }
  return plan;
}

}  // namespace mainstay::undelete
