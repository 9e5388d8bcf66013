// MethodRegistry holds the methods that a port serves. Each service adds its own methods through a
// ServiceBuilder (service_builder.h).
//
// Threads     All methods must be added before the first call begins. The rest is thread-safe.
// Ownership   The metric registry must outlive this object. A Method keeps its address.
#pragma once

#include <deque>
#include <string_view>

#include "absl/container/flat_hash_map.h"
#include "google/protobuf/descriptor.h"

#include "api/rpc/method.h"
#include "base/common/metrics.h"

namespace mainstay::api {

// When the metrics of a method appear. Only the services that etcd lists from the start use kStart.
enum class MetricsFrom : uint8_t { kFirstCall, kStart };

class MethodRegistry {
 public:
  // `extensive_metrics` adds a latency histogram to each method.
  MethodRegistry(MetricRegistry& metrics, bool extensive_metrics)
      : metrics_(metrics), extensive_metrics_(extensive_metrics) {}
  MethodRegistry(const MethodRegistry&) = delete;
  MethodRegistry& operator=(const MethodRegistry&) = delete;

  // Returns the method with this gRPC path, such as "/etcdserverpb.KV/Range", or null.
  const Method* Find(std::string_view path) const;
  // Returns the method with this gateway path, such as "/v3/kv/range", or null.
  const Method* FindRoute(std::string_view path) const;
  // Returns the methods in the order in which they were added.
  const std::deque<Method>& all() const { return methods_; }
  // Counts the start of a call in the metrics of `method`, and registers them first if necessary.
  void CountStart(const Method& method);

 private:
  friend class ServiceBuilder;
  // Adds the method `name` of `service`, and returns it without a handler.
  Method& Add(const google::protobuf::ServiceDescriptor& service,
              std::string_view name,
              MethodRules rules,
              MetricsFrom metrics_from);
  void MakeMetrics(const Method& method);

  MetricRegistry& metrics_;
  const bool extensive_metrics_;
  std::deque<Method> methods_;
  absl::flat_hash_map<absl::string_view, const Method*> by_path_;
  absl::flat_hash_map<absl::string_view, const Method*> by_route_;
};

}  // namespace mainstay::api
