// Reads the specs of particular Kubernetes resources. All functions accept arbitrary bytes.
//
// Threads     All functions are thread-safe.
// Sources     The field numbers are those of generated.proto in k8s.io/api/core/v1 and
//             k8s.io/api/coordination/v1.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace mainstay::kube {

// Returns the addresses that a Service has allocated, as in "cluster IP 10.96.0.7" and "node port
// 30080". Returns nullopt if the value is not readable protobuf.
std::optional<std::vector<std::string>> AddressesOfService(std::string_view value);

// Returns the name of the volume of a PersistentVolumeClaim, which is empty if the claim is not
// bound. Returns nullopt if the value is not readable protobuf.
std::optional<std::string> VolumeOfClaim(std::string_view value);

struct VolumeSpec {
  // The claim for which the volume is reserved. The UID is set once the volume has been bound.
  std::string claim_namespace{}, claim_name{}, claim_uid{};
  bool retained = false;  // True if Kubernetes keeps the disk when the claim is deleted.
};
// Returns the spec of a PersistentVolume, or nullopt if the value is not readable protobuf.
std::optional<VolumeSpec> ReadVolumeSpec(std::string_view value);

// Returns the duration of a Lease, or the default of leader election if it cannot be read.
int64_t LeaseSecondsOf(std::string_view value);

}  // namespace mainstay::kube
