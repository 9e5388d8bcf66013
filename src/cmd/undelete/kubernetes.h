// The rules that undelete applies to particular Kubernetes resources.
//
// Errors      The errors of Cluster are passed on.
// Sources     The field numbers are those of generated.proto in k8s.io/api/core/v1 and
//             k8s.io/api/coordination/v1.
#pragma once

#include <chrono>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "cmd/undelete/cluster.h"
#include "cmd/undelete/past.h"

namespace mainstay::undelete {

// Returns true if Kubernetes normally marks the object at `key` as terminating before it deletes
// the key, as it does for pods. `root` is Selection::root.
bool AlwaysTerminatesFirst(std::string_view key, std::string_view root);

// Returns the earliest stage in which an object of `resource` is written. The stages follow the
// usual chains of ownership, so that they also order objects whose owner references cannot be read.
// `resource` is the result of KubernetesResourceOf().
int UsualStageOf(std::string_view resource, bool owners_known);

enum class NamespaceState : uint8_t { kMissing, kActive, kTerminating };
// Returns the current state of the namespace `name`.
StatusOr<NamespaceState> ReadNamespaceState(const Cluster& cluster,
                                            const Selection& selection,
                                            std::string_view name);

// Returns the addresses that a Service has allocated, as in "cluster IP 10.96.0.7" and "node port
// 30080". Returns nullopt if the value is not readable protobuf.
std::optional<std::vector<std::string>> AddressesOfService(std::string_view value);

// Checks whether the PersistentVolumeClaim with `key` and `value` will bind to its volume again.
// Returns an empty string if so, and otherwise advice for the operator.
StatusOr<std::string> CheckVolumeOfClaim(const Cluster& cluster,
                                         const Selection& selection,
                                         std::string_view key,
                                         std::string_view value);

// Returns a reason to skip the PersistentVolume with `value` if Kubernetes could reclaim its disk
// once it is restored, and otherwise an empty string.
StatusOr<std::string> CheckClaimOfVolume(const Cluster& cluster,
                                         const Selection& selection,
                                         std::string_view value);

// A condition on the transactions that restore keys: they fail if `key` has changed.
struct Fence {
  std::string key;
  int64_t mod_revision = 0;  // It is 0 if the key must not exist.
  std::string violation;     // The error if the key has changed.
};
// Waits for at most `wait` until the leader Lease of kube-controller-manager has expired. Returns a
// fence on that Lease, which a controller manager writes before it starts any controller. Returns
// FailedPrecondition if the Lease does not exist or is still being renewed.
StatusOr<Fence> AwaitStoppedControllers(const Cluster& cluster,
                                        const Selection& selection,
                                        std::chrono::nanoseconds wait);

}  // namespace mainstay::undelete
