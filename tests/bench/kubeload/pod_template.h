// Invents the pod template of a workload. Each template has its own images, environment, volumes,
// probes and annotations. The field numbers are those of k8s.io/api/core/v1.
#pragma once

#include <string>
#include <vector>

#include "tests/bench/kubeload/random.h"
#include "tests/bench/proto.h"

namespace mainstay::bench {

struct ContainerTemplate {
  std::string name, image, image_id;
  // The encoded Container is head, the mount of the pod's own token volume, and tail.
  Proto head, tail;
  Proto status;  // The fields of ContainerStatus that repeat the resources and the mounts.
};

// The parts are already encoded, so that building a pod is little more than copying them.
struct PodTemplate {
  StringMap labels, annotations;
  Proto volumes;  // PodSpec's first field.
  std::vector<ContainerTemplate> containers;
  std::string metadata_fields, spec_fields;  // The field sets for managedFields.
  int64_t port = 0;                          // The port of the first container.
};

// Returns a template for the application `name`, whose running pods have about `pod_bytes` bytes.
// The smallest pods have about 4,000 bytes.
PodTemplate MakePodTemplate(const std::string& name, size_t pod_bytes, Random& random);

}  // namespace mainstay::bench
