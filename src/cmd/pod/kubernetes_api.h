// Reads the size of a StatefulSet from the Kubernetes API, and keeps its cluster record.
//
// The cluster record is the ConfigMap STATEFULSET-cluster. It holds the cluster ID, and so proves
// that the cluster exists even if no member responds.
//
// Threads     All methods block the caller.
// Errors      NotFound and PermissionDenied are the API server's responses. A failed connection and
//             all other responses are Unavailable.
#pragma once

#include <chrono>
#include <cstdint>
#include <string>

#include "base/common/json.h"
#include "base/common/status.h"

namespace mainstay::cmd {

struct ClusterRecord {
  uint64_t cluster_id = 0;   // 0 if there is no record.
  std::string forced_pod{};  // The pod from which the operator wants to recover the quorum.
};

struct KubernetesApi {
  std::string url;
  std::string account_dir;  // Has the service account's files: token, namespace and ca.crt.
  std::string stateful_set;
  std::chrono::milliseconds timeout;  // The limit for each request.

  // Returns the name of the ConfigMap.
  std::string RecordName() const { return stateful_set + "-cluster"; }
  // Returns how many pods the StatefulSet should have.
  StatusOr<int> Replicas() const;
  // Returns the record, or an empty one if the API server says that it does not exist.
  StatusOr<ClusterRecord> ReadRecord() const;
  // Creates the record. Fails if it exists with another cluster ID.
  Status CreateRecord(uint64_t cluster_id) const;
  // Removes ClusterRecord::forced_pod from the record.
  Status ClearForcedPod() const;
  // Creates a warning Event for the pod with this name and UID.
  Status CreateEvent(const std::string& pod, const std::string& uid, const std::string& text) const;

 private:
  // Sends a GET request for `object` in the pod's namespace, or `method` if there is a `body`.
  StatusOr<Json> Call(const std::string& api,
                      const std::string& object,
                      const std::string& content_type = "",
                      const std::string& body = "",
                      const char* method = "PATCH") const;
};

}  // namespace mainstay::cmd
