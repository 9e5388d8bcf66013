// Builds the values that an API server stores for the objects of a cluster. Each Encode function
// returns a stored value, and `now` is the time of the write in seconds since 1970. The field
// numbers are those of k8s.io/api.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "tests/bench/kubeload/meta.h"
#include "tests/bench/kubeload/pod_template.h"

namespace mainstay::bench {

// The versions of a pod, in the order in which they are written.
enum class PodStage {
  kCreated,
  kScheduled,
  kStarting,
  kRunning,
  kReady,
  kDeleting,
  kNotReady,
  kTerminated
};

struct Workload;

struct Pod {
  Identity id;
  Workload* workload = nullptr;
  PodStage stage = PodStage::kCreated;
  std::string node, host_ip, ip;
  std::string token_volume;  // The name of the volume with the service account's token.
  uint64_t seed = 0;         // Determines the container IDs.
  int64_t changed = 0;       // The time of the last change of the status.
  int64_t deleted = 0;       // The time at which the deletion began.
};

// A Deployment with its ReplicaSet, its Service's Endpoints and EndpointSlice, and its pods.
struct Workload {
  Identity deployment, replica_set, service, endpoints, slice;
  PodTemplate pod;
  std::vector<std::shared_ptr<Pod>> pods;
};

struct Node {
  Identity id;
  std::string ip, lease_uid;
  uint64_t seed = 0;  // Determines everything else about the node.
};

// Returns an image that nodes list in their status, as an encoded ContainerImage.
Proto MakeNodeImage(Random& random);

std::string EncodePod(const Pod& pod);
std::string EncodeDeployment(const Workload& workload, int64_t now);
std::string EncodeReplicaSet(const Workload& workload, int64_t now);
std::string EncodeEndpoints(const Workload& workload, int64_t now);
std::string EncodeEndpointSlice(const Workload& workload, int64_t now);
// The node lists some of `images`.
std::string EncodeNode(const Node& node, const std::vector<Proto>& images, int64_t now);
std::string EncodeNodeLease(const Node& node, double now);
// Returns the Lease of a component of the control plane.
std::string EncodeLease(const Identity& id, const std::string& holder, double now);
// Returns the Endpoints object by which an API server announces its address.
std::string EncodeMasterLease(const std::string& ip, int64_t generation);
std::string EncodeEvent(const Identity& id,
                        const Pod& pod,
                        std::string_view reason,
                        std::string_view message);

}  // namespace mainstay::bench
