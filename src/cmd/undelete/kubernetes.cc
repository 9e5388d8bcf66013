#include "cmd/undelete/kubernetes.h"

#include <algorithm>
#include <thread>
#include <utility>

#include "fmt/format.h"

#include "base/common/coding.h"
#include "base/env/clock.h"
#include "kube/objects.h"

namespace mainstay::undelete {
namespace {

constexpr uint32_t kSpecField = 2;                  // In every object with a spec.
constexpr uint32_t kServicePortsField = 1;          // In ServiceSpec.
constexpr uint32_t kClusterIpField = 3;             // In ServiceSpec.
constexpr uint32_t kHealthCheckNodePortField = 12;  // In ServiceSpec.
constexpr uint32_t kClusterIpsField = 18;           // In ServiceSpec.
constexpr uint32_t kNodePortField = 5;              // In ServicePort.
constexpr uint32_t kVolumeNameField = 3;            // In PersistentVolumeClaimSpec.
constexpr uint32_t kClaimRefField = 4;              // In PersistentVolumeSpec.
constexpr uint32_t kReclaimPolicyField = 5;         // In PersistentVolumeSpec.
constexpr uint32_t kReferenceNamespaceField = 2;    // In ObjectReference.
constexpr uint32_t kReferenceNameField = 3;         // In ObjectReference.
constexpr uint32_t kReferenceUidField = 4;          // In ObjectReference.
constexpr uint32_t kLeaseDurationField = 2;         // In LeaseSpec.

constexpr int64_t kDefaultLeaseSeconds = 15;
constexpr std::chrono::milliseconds kLeasePollPeriod{250};

// Custom resources have stage 0, because they often own Deployments and StatefulSets. Resources
// that are not listed have stage 1. Endpoints are written after the pods, because Kubernetes
// deletes endpoints whose pods are missing.
constexpr int kLastUsualStage = 4;
constexpr std::pair<std::string_view, int> kUsualStages[] = {{"controllerrevisions", 2},
                                                             {"jobs", 2},
                                                             {"replicasets", 2},
                                                             {"pods", 3},
                                                             {"endpoints", kLastUsualStage},
                                                             {"endpointslices", kLastUsualStage}};
// Resources whose objects can have any kind of owner, and rarely own other objects.
constexpr std::string_view kUsualDependents[] = {"configmaps", "persistentvolumeclaims",
                                                 "resourceclaims", "secrets"};
constexpr std::string_view kTerminatingResources[] = {"namespaces", "persistentvolumeclaims",
                                                      "persistentvolumes", "pods"};

// Returns the integer field `number` of `message`, or 0 if it is absent.
int64_t IntegerField(std::string_view message, uint32_t number) {
  for (WireReader reader(message); reader.Next();) {
    if (reader.tag() == VarintTag(number)) {
      return reader.i64();
    }
  }
  return 0;
}

}  // namespace

bool AlwaysTerminatesFirst(std::string_view key, std::string_view root) {
  return std::ranges::count(kTerminatingResources, kube::KubernetesResourceOf(key, root)) > 0;
}

int UsualStageOf(std::string_view resource, bool owners_known) {
  for (const auto& [name, stage] : kUsualStages) {
    if (name == resource) {
      return stage;
    }
  }
  if (!owners_known && std::ranges::count(kUsualDependents, resource) > 0) {
    return kLastUsualStage;
  }
  return resource.find('.') == std::string_view::npos ? 1 : 0;
}

StatusOr<NamespaceState> ReadNamespaceState(const Cluster& cluster,
                                            const Selection& selection,
                                            std::string_view name) {
  MS_ASSIGN_OR_RETURN(const auto live, cluster.Get(selection.NamespaceKey(name)));
  if (!live) {
    return NamespaceState::kMissing;
  }
  const kube::ObjectMetadata metadata = kube::ReadObjectMetadata(live->value());
  bool terminating = metadata.terminating;
  if (metadata.encrypted && live->version() > 1) {
    MS_ASSIGN_OR_RETURN(const auto account, cluster.Get(selection.DefaultAccountKey(name)));
    terminating = !account;
  }
  return terminating ? NamespaceState::kTerminating : NamespaceState::kActive;
}

std::optional<std::vector<std::string>> AddressesOfService(std::string_view value) {
  const std::string_view spec = kube::ObjectFieldAt(value, {kSpecField});
  if (spec.empty()) {
    return std::nullopt;
  }
  std::vector<std::string> addresses;
  const auto add_port = [&addresses](int64_t port) {
    if (port != 0) {
      addresses.push_back(fmt::format("node port {}", port));
    }
  };
  add_port(IntegerField(spec, kHealthCheckNodePortField));
  for (WireReader reader(spec); reader.Next();) {
    const bool is_ip =
        reader.tag() == BytesTag(kClusterIpField) || reader.tag() == BytesTag(kClusterIpsField);
    if (is_ip && !reader.bytes().empty() && reader.bytes() != "None") {
      addresses.push_back(fmt::format("cluster IP {}", reader.bytes()));
    } else if (reader.tag() == BytesTag(kServicePortsField)) {
      add_port(IntegerField(reader.bytes(), kNodePortField));
    }
  }
  return addresses;
}

StatusOr<std::string> CheckVolumeOfClaim(const Cluster& cluster,
                                         const Selection& selection,
                                         std::string_view key,
                                         std::string_view value) {
  const std::string_view claim = key.substr(key.rfind('/') + 1);
  if (kube::ObjectFieldAt(value, {kSpecField}).empty()) {
    return fmt::format(
        "The claim {} cannot be read. Check with `kubectl get pv` that its volume still exists.",
        claim);
  }
  const std::string_view name = kube::ObjectFieldAt(value, {kSpecField, kVolumeNameField});
  if (name.empty()) {
    return std::string();
  }
  const std::string volume_key = fmt::format("{}persistentvolumes/{}", selection.root, name);
  MS_ASSIGN_OR_RETURN(const auto volume, cluster.Get(volume_key));
  if (!volume || kube::ReadObjectMetadata(volume->value()).terminating) {
    return fmt::format(
        "The volume of the claim {} was deleted, so the claim will be Lost. If the disk still "
        "exists, "
        "undelete {} afterward. Otherwise its data must come from a backup of the disk.",
        claim, volume_key);
  }
  if (!kube::ReadObjectMetadata(volume->value()).encrypted &&
      kube::ObjectFieldAt(volume->value(), {kSpecField, kClaimRefField, kReferenceUidField}) !=
          kube::ReadObjectMetadata(value).uid) {
    return fmt::format(
        "The volume {} is no longer reserved for the claim {}. Check who uses it with `kubectl get "
        "pv`.",
        name, claim);
  }
  return std::string();
}

StatusOr<std::string> CheckClaimOfVolume(const Cluster& cluster,
                                         const Selection& selection,
                                         std::string_view value) {
  if (kube::ObjectFieldAt(value, {kSpecField}).empty()) {
    return std::string(
        "it cannot be read, and Kubernetes might destroy its disk; create a new volume for the "
        "disk");
  }
  const auto reference = [value](uint32_t field) {
    return kube::ObjectFieldAt(value, {kSpecField, kClaimRefField, field});
  };
  // Kubernetes reclaims only a volume that has been bound. The claimRef of such a volume has a UID.
  if (reference(kReferenceUidField).empty() ||
      kube::ObjectFieldAt(value, {kSpecField, kReclaimPolicyField}) == "Retain") {
    return std::string();
  }
  const std::string key =
      fmt::format("{}persistentvolumeclaims/{}/{}", selection.root,
                  reference(kReferenceNamespaceField), reference(kReferenceNameField));
  MS_ASSIGN_OR_RETURN(const auto claim, cluster.Get(key));
  const kube::ObjectMetadata metadata =
      claim ? kube::ReadObjectMetadata(claim->value()) : kube::ObjectMetadata{};
  if (metadata.uid == reference(kReferenceUidField) && !metadata.terminating) {
    return std::string();
  }
  return fmt::format("Kubernetes would destroy its disk without its claim; undelete {} first", key);
}

StatusOr<Fence> AwaitStoppedControllers(const Cluster& cluster,
                                        const Selection& selection,
                                        std::chrono::nanoseconds wait) {
  Fence fence{selection.root + "leases/kube-system/kube-controller-manager", 0,
              "kube-controller-manager has started again; stop it"};
  const Clock& clock = SystemClock();
  const MonoTime start = clock.Now();
  for (MonoTime changed = start;; std::this_thread::sleep_for(kLeasePollPeriod)) {
    MS_ASSIGN_OR_RETURN(const auto lease, cluster.Get(fence.key));
    if (!lease) {
      return FailedPrecondition(
          "kube-controller-manager has no leader Lease that would show whether it runs; stop it, "
          "and add --controllers-stopped");
    }
    if (std::exchange(fence.mod_revision, lease->mod_revision()) != lease->mod_revision()) {
      changed = clock.Now();
    }
    std::chrono::nanoseconds age = clock.Now() - changed;
    MS_ASSIGN_OR_RETURN(const KeyHistoryResponse history, cluster.LastWrite(fence.key));
    if (!history.revisions().empty() && history.revisions(0).time_ms() != 0) {
      age = std::chrono::milliseconds(history.time_ms() - history.revisions(0).time_ms());
    }
    const int64_t seconds =
        IntegerField(kube::ObjectFieldAt(lease->value(), {kSpecField}), kLeaseDurationField);
    if (age / std::chrono::seconds(1) >= (seconds > 0 ? seconds : kDefaultLeaseSeconds)) {
      return fence;
    }
    if (clock.Now() - start >= wait) {
      return FailedPrecondition(
          "kube-controller-manager still holds its leader Lease, so nothing was restored; stop it "
          "on "
          "every control plane node, and run the command again");
    }
  }
}

}  // namespace mainstay::undelete
