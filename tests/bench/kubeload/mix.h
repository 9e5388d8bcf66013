// Mix simulates a Kubernetes cluster, and yields the requests that its API servers send to their
// store. It does no I/O, and the same options give the same requests. Not thread-safe.
#pragma once

#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "tests/bench/kubeload/objects.h"

namespace mainstay::bench {

// The kinds of keys that the mix writes. API servers watch all of them except the last two.
enum Resource {
  kLeases,
  kNodes,
  kPods,
  kDeployments,
  kReplicaSets,
  kEndpoints,
  kEndpointSlices,
  kEvents,
  kMasterLeases,
  kResourceCount
};
constexpr bool IsWatched(Resource resource) {
  return resource < kEvents;
}
// Returns the prefix of the resource's keys, which ends with a slash.
std::string Prefix(Resource resource);

struct Request {
  enum Type { kWrite, kDelete, kGet };
  Type type = kWrite;
  Resource resource = kLeases;
  std::string key;
  std::string value{};
  double at = 0;  // When the request is due, in seconds since the start.
  int api_server = 0;
  bool stale = false;                 // If true, the first attempt compares an outdated revision.
  int64_t ttl = 0;                    // The TTL in seconds of the key's lease, or 0 if it has none.
  std::vector<Request> companions{};  // Further Events that the same transaction creates.
};

struct MixOptions {
  int64_t nodes = 500;
  int64_t pods = 1000;
  size_t pod_bytes = 0;     // The size of every pod. 0 selects sizes from 4 to 30 KB.
  bool encrypted = false;   // Makes values incompressible, as encryption at rest does.
  bool compressed = false;  // Makes values resemble the base64 of compressed data.
  int kubernetes = 34;      // The minor version of the API servers, which decides their habits.
  uint64_t seed = 1;
  int api_servers = 2;
  double churn = 0;  // The pods that are replaced each second. 0 selects Kubernetes' own objective.
  int64_t events = 0;  // The Events that exist at the start. They expire evenly within `event_ttl`.
  int64_t event_ttl = 3660;
  int64_t lasting_events = 0;  // So many of `events` get a TTL of a day instead.
  int64_t events_per_write = 1;
  double rate_scale = 1;   // Multiplies the rate of the writes for nodes and pods.
  double value_scale = 1;  // Values are cut off after this share of their bytes.
};

class Mix {
 public:
  // `options` must have at least one node and one pod.
  explicit Mix(const MixOptions& options);
  Mix(const Mix&) = delete;
  Mix& operator=(const Mix&) = delete;

  // Returns a write of the next object that exists at the start, or nothing after the last one.
  std::optional<Request> NextInitial();
  // Returns when the request that Next() will return is due, in seconds since the start.
  double NextTime();
  // Returns the next request of the running cluster. Requests come in the order of their times.
  Request Next();
  // Returns an update that changes the readiness of pod number `pod`. Do not combine with Next().
  Request FlipReadiness(size_t pod);

 private:
  using Job = std::function<void()>;

  void AddNode();
  void AddWorkload(int64_t replicas);
  void AddControlPlane();
  std::shared_ptr<Pod> MakePod(Workload& workload, int64_t created);
  Identity MakeIdentity(std::string name, std::string space);
  int64_t seconds() const;

  void After(double delay, Job job);
  // Runs `job` about every `period` seconds, starting at a random point in the first period.
  void Every(double period, const Job& job);
  void Repeat(double delay, double period, const Job& job);

  void ReplacePods();
  void StartPod(const std::shared_ptr<Pod>& pod);
  void StopPod(const std::shared_ptr<Pod>& pod);
  void Advance(Pod& pod, PodStage stage);
  void Report(const Pod& pod, std::string_view reason, const std::string& message);
  void EmitEvent(const Pod& pod, std::string_view reason, const std::string& message);
  // Emits an Event of a random pod.
  void EmitAnyEvent();
  // Adds companions to the Event that was emitted last, until it stands for `count` Events.
  void FillEventWrite(int64_t count);
  void UpdateOwners(const Workload& workload, double endpoints_chance, double controllers_chance);
  void WriteNode(const Node& node);
  void WriteNodeLease(const Node& node);
  void WritePod(const Pod& pod);
  void Emit(Request::Type type, Resource resource, const Identity& id, std::string value = "");
  Request TakeReady();

  const MixOptions options_;
  Random random_;
  Random noise_;  // Separate from random_, so that encryption does not change the requests.
  double now_ = 0;
  int64_t initial_events_left_ = options_.events;
  std::vector<Proto> images_;
  std::deque<Node> nodes_;
  std::deque<Workload> workloads_;
  std::vector<std::shared_ptr<Pod>*> pod_slots_;  // The elements of all workloads' pod lists.
  std::deque<Job> initial_;                       // The jobs that write the initial objects.
  std::multimap<double, Job> jobs_;
  std::deque<Request> ready_;  // The requests that jobs have emitted and no caller has taken.
};

}  // namespace mainstay::bench
