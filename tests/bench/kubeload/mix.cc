#include "tests/bench/kubeload/mix.h"

#include <algorithm>
#include <cmath>

namespace mainstay::bench {
namespace {

constexpr int64_t kStartTime = 1'790'000'000;  // The simulated date, in seconds since 1970.
constexpr int64_t kMaxAge = 30 * 86400;
// Kubernetes states its scalability objectives for a churn of 20 pod creations and deletions a
// second at 5,000 nodes, which is 10 replacements.
constexpr double kReplacementsPerNodeSecond = 10.0 / 5000;
constexpr double kStaleShare = 0.01;
constexpr int64_t kMasterLeaseTtl = 15;
constexpr int64_t kLastingEventTtl = 86400;
constexpr int64_t kInitialEventsPerWrite = 100;
// A shortened value keeps this many bytes, which hold its name and its random UID.
constexpr double kShortValueBytesMin = 150;

}  // namespace

std::string Prefix(Resource resource) {
  static constexpr const char* kNames[kResourceCount] = {
      "leases",         "minions",     "pods",
      "deployments",    "replicasets", "services/endpoints",
      "endpointslices", "events",      "masterleases"};
  return std::string("/registry/") + kNames[resource] + "/";
}

Mix::Mix(const MixOptions& options)
    : options_(options), random_(options.seed), noise_(~options.seed) {
  images_.resize(500);
  std::ranges::generate(images_, [this] { return MakeNodeImage(random_); });
  while (std::ssize(nodes_) < options_.nodes) {
    AddNode();
  }
  while (std::ssize(pod_slots_) < options_.pods) {
    // Workloads have 2 to 60 replicas, and small ones are the most common.
    const auto replicas = static_cast<int64_t>(2 * std::pow(30, random_.Fraction()));
    AddWorkload(std::min(replicas, options_.pods - std::ssize(pod_slots_)));
  }
  // Objects of one workload are not neighbors in a store that has run for a while.
  for (size_t i = 1; i < initial_.size(); ++i) {
    std::swap(initial_[i], initial_[random_.Index(i + 1)]);
  }
  AddControlPlane();
  After(0, [this] { ReplacePods(); });
}

std::optional<Request> Mix::NextInitial() {
  while (ready_.empty() && !initial_.empty()) {
    initial_.front()();
    initial_.pop_front();
  }
  if (ready_.empty() && initial_events_left_ > 0) {
    // The longest TTLs come first, so that no Event expires during the preload.
    EmitAnyEvent();
    FillEventWrite(std::min(kInitialEventsPerWrite, initial_events_left_));
    const int64_t expiring = options_.events - options_.lasting_events;
    ready_.back().ttl =
        initial_events_left_ > expiring
            ? kLastingEventTtl
            : kMasterLeaseTtl + options_.event_ttl * initial_events_left_ / expiring;
    initial_events_left_ -= kInitialEventsPerWrite;
  }
  return ready_.empty() ? std::nullopt : std::optional(TakeReady());
}

double Mix::NextTime() {
  while (ready_.empty()) {
    const auto job = jobs_.extract(jobs_.begin());
    now_ = job.key();
    job.mapped()();
  }
  return ready_.front().at;
}

Request Mix::Next() {
  NextTime();
  return TakeReady();
}

Request Mix::FlipReadiness(size_t pod) {
  Pod& chosen = **pod_slots_[pod];
  now_ += 0.01;
  Advance(chosen, chosen.stage == PodStage::kReady ? PodStage::kRunning : PodStage::kReady);
  return TakeReady();
}

Request Mix::TakeReady() {
  Request request = std::move(ready_.front());
  ready_.pop_front();
  return request;
}

int64_t Mix::seconds() const {
  return kStartTime + static_cast<int64_t>(now_);
}

Identity Mix::MakeIdentity(std::string name, std::string space) {
  return {std::move(name), std::move(space), random_.Uid(),
          kStartTime - random_.Between(9, kMaxAge)};
}

void Mix::AddNode() {
  const std::string pool = "pool-" + random_.Number(1, 12) + "-";
  Node& node = nodes_.emplace_back(Node{MakeIdentity(pool + random_.Suffix(10), ""),
                                        random_.Address(), random_.Uid(), random_.Next()});
  initial_.emplace_back([this, &node] {
    WriteNode(node);
    WriteNodeLease(node);
  });
  Every(10 / options_.rate_scale, [this, &node] { WriteNodeLease(node); });
  Every(300 / options_.rate_scale, [this, &node] { WriteNode(node); });
}

void Mix::AddWorkload(int64_t replicas) {
  // The number makes the name unique.
  const std::string name = random_.Words(2, "-") + "-" + std::to_string(workloads_.size());
  const std::string space = Random(random_.Index(50)).Words(2, "-");
  // Sizes have a triangular distribution from 4 to 30 KB with its peak at 10 KB.
  const double share = random_.Fraction();
  const double kilobytes =
      share < 6.0 / 26 ? 4 + std::sqrt(share * 26 * 6) : 30 - std::sqrt((1 - share) * 26 * 20);
  const size_t bytes =
      options_.pod_bytes != 0 ? options_.pod_bytes : static_cast<size_t>(kilobytes * 1000);
  Workload& workload = workloads_.emplace_back(
      Workload{.deployment = MakeIdentity(name, space),
               .replica_set = MakeIdentity(name + "-" + random_.Suffix(10), space),
               .service = MakeIdentity(name, space),
               .endpoints = MakeIdentity(name, space),
               .slice = MakeIdentity(name + "-" + random_.Suffix(5), space),
               .pod = MakePodTemplate(name, bytes, random_),
               .pods = std::vector<std::shared_ptr<Pod>>(static_cast<size_t>(replicas))});
  for (std::shared_ptr<Pod>& slot : workload.pods) {
    slot = MakePod(workload, kStartTime - random_.Between(9, kMaxAge));
    slot->stage = PodStage::kReady;
    pod_slots_.push_back(&slot);
    initial_.emplace_back([this, pod = slot] { WritePod(*pod); });
  }
  initial_.emplace_back([this, &workload] { UpdateOwners(workload, 1, 1); });
}

void Mix::AddControlPlane() {
  const auto renew = [this](const std::string& name, double period) {
    Every(period, [this, id = MakeIdentity(name, "kube-system"), holder = name + random_.Uid()] {
      Emit(Request::kWrite, kLeases, id, EncodeLease(id, holder, kStartTime + now_));
    });
  };
  renew("kube-controller-manager", 2);
  renew("kube-scheduler", 2);
  for (int i = 0; i < options_.api_servers; ++i) {
    renew("apiserver-" + random_.Suffix(26), 10);
    const Identity address = MakeIdentity(random_.Address(), "");
    Every(10, [this, address] {
      Emit(Request::kWrite, kMasterLeases, address,
           EncodeMasterLease(address.name, static_cast<int64_t>(now_ / 10)));
    });
    Every(10.0 / 6, [this, address] { Emit(Request::kGet, kMasterLeases, address); });
  }
}

std::shared_ptr<Pod> Mix::MakePod(Workload& workload, int64_t created) {
  const Node& node = nodes_[random_.Index(nodes_.size())];
  // A sixth character keeps the names distinct, since nothing here retries after a collision.
  const std::string name = workload.replica_set.name + "-" + random_.Suffix(6);
  return std::make_shared<Pod>(Pod{.id = {name, workload.deployment.space, random_.Uid(), created},
                                   .workload = &workload,
                                   .node = node.id.name,
                                   .host_ip = node.ip,
                                   .ip = random_.Address(),
                                   .token_volume = "kube-api-access-" + random_.Suffix(5),
                                   .seed = random_.Next(),
                                   .changed = created + 3});
}

void Mix::After(double delay, Job job) {
  jobs_.emplace(now_ + delay, std::move(job));
}

void Mix::Every(double period, const Job& job) {
  Repeat(period * random_.Fraction(), period, job);
}

void Mix::Repeat(double delay, double period, const Job& job) {
  After(delay, [this, period, job] {
    job();
    Repeat(period * (0.98 + 0.04 * random_.Fraction()), period, job);
  });
}

// Replaces a random ready pod, and schedules the next replacement. The intervals vary by half of
// their mean, so that even a short run sees nearly the nominal number of replacements.
void Mix::ReplacePods() {
  const double usual = kReplacementsPerNodeSecond * static_cast<double>(options_.nodes);
  const double rate = options_.rate_scale * (options_.churn > 0 ? options_.churn : usual);
  After((0.5 + random_.Fraction()) / rate, [this] { ReplacePods(); });
  const size_t first = random_.Index(pod_slots_.size());
  for (size_t i = 0; i < pod_slots_.size(); ++i) {
    std::shared_ptr<Pod>& slot = *pod_slots_[(first + i) % pod_slots_.size()];
    if (slot->stage == PodStage::kReady) {
      StopPod(slot);
      slot = MakePod(*slot->workload, seconds());
      StartPod(slot);
      return;
    }
  }
}

// Real pods take longer to start and to stop. The times here let a run reach its steady state
// within two seconds.
void Mix::StartPod(const std::shared_ptr<Pod>& pod) {
  const auto step = [&](double delay, PodStage stage, const char* reason, std::string message) {
    After(delay * (0.9 + 0.2 * random_.Fraction()), [=, this] {
      if (stage >= PodStage::kStarting) {
        Emit(Request::kGet, kPods, pod->id);
      }
      After(0.005, [=, this] { Advance(*pod, stage); });
      After(0.015, [=, this] { Report(*pod, reason, message); });
    });
  };
  const ContainerTemplate& container = pod->workload->pod.containers[0];
  After(0.02, [this, pod] { WritePod(*pod); });
  step(0.05, PodStage::kScheduled, "Scheduled",
       "Successfully assigned " + pod->id.space + "/" + pod->id.name + " to " + pod->node);
  step(0.3, PodStage::kStarting, "Pulled",
       "Container image \"" + container.image + "\" already present on machine");
  step(0.9, PodStage::kRunning, "Created", "Created container: " + container.name);
  step(1.5, PodStage::kReady, "Started", "Started container " + container.name);
  After(1.7, [this, pod] { UpdateOwners(*pod->workload, 0.7, 0.5); });
}

void Mix::StopPod(const std::shared_ptr<Pod>& pod) {
  pod->deleted = seconds();
  double delay = 0;
  for (const PodStage stage : {PodStage::kDeleting, PodStage::kNotReady, PodStage::kTerminated}) {
    After(delay, [this, pod] { Emit(Request::kGet, kPods, pod->id); });
    After(delay + 0.005, [this, pod, stage] { Advance(*pod, stage); });
    delay += 0.3 + 0.2 * random_.Fraction();
  }
  After(0.03, [this, pod] { UpdateOwners(*pod->workload, 1, 1); });
  After(0.1, [this, pod] {
    Report(*pod, "Killing", "Stopping container " + pod->workload->pod.containers[0].name);
  });
  After(delay, [this, pod] { Emit(Request::kDelete, kPods, pod->id); });
}

void Mix::Advance(Pod& pod, PodStage stage) {
  pod.stage = stage;
  if (stage != PodStage::kDeleting) {
    pod.changed = seconds();
  }
  WritePod(pod);
}

void Mix::Report(const Pod& pod, std::string_view reason, const std::string& message) {
  EmitEvent(pod, reason, message);
  FillEventWrite(options_.events_per_write);
}

void Mix::EmitAnyEvent() {
  const Pod& pod = **pod_slots_[random_.Index(pod_slots_.size())];
  EmitEvent(pod, "Started", "Started container " + pod.workload->pod.containers[0].name);
}

void Mix::FillEventWrite(int64_t count) {
  Request& write = ready_.back();
  while (std::ssize(write.companions) + 1 < count) {
    EmitAnyEvent();
    write.companions.push_back(std::move(ready_.back()));
    ready_.pop_back();
  }
}

void Mix::EmitEvent(const Pod& pod, std::string_view reason, const std::string& message) {
  const Identity id{pod.id.name + ".18d" + random_.Hex(13), pod.id.space, random_.Uid(), seconds()};
  Emit(Request::kWrite, kEvents, id, EncodeEvent(id, pod, reason, message));
}

void Mix::UpdateOwners(const Workload& workload,
                       double endpoints_chance,
                       double controllers_chance) {
  if (random_.Chance(endpoints_chance)) {
    Emit(Request::kWrite, kEndpoints, workload.endpoints, EncodeEndpoints(workload, seconds()));
    Emit(Request::kWrite, kEndpointSlices, workload.slice,
         EncodeEndpointSlice(workload, seconds()));
  }
  if (random_.Chance(controllers_chance)) {
    Emit(Request::kWrite, kReplicaSets, workload.replica_set,
         EncodeReplicaSet(workload, seconds()));
    Emit(Request::kWrite, kDeployments, workload.deployment, EncodeDeployment(workload, seconds()));
  }
}

void Mix::WriteNode(const Node& node) {
  Emit(Request::kWrite, kNodes, node.id, EncodeNode(node, images_, seconds()));
}

void Mix::WriteNodeLease(const Node& node) {
  Emit(Request::kWrite, kLeases, {node.id.name, "kube-node-lease", ""},
       EncodeNodeLease(node, kStartTime + now_));
}

void Mix::WritePod(const Pod& pod) {
  Emit(Request::kWrite, kPods, pod.id, EncodePod(pod));
}

void Mix::Emit(Request::Type type, Resource resource, const Identity& id, std::string value) {
  const double kept =
      std::max(kShortValueBytesMin, options_.value_scale * static_cast<double>(value.size()));
  value.resize(std::min(value.size(), static_cast<size_t>(kept)));
  if (options_.encrypted && type == Request::kWrite) {
    constexpr size_t kNonceAndTag = 28;
    value = "k8s:enc:aesgcm:v1:key1:" + noise_.Bytes(value.size() + kNonceAndTag);
  } else if (options_.compressed && type == Request::kWrite) {
    // Helm stores a release like this.
    const StringMap data = {{"release", noise_.Base64(value.size())}};
    value = Stored("v1", "Secret", Proto().Message(1, Meta(id)).Map(2, data));
  }
  ready_.push_back(
      {.type = type,
       .resource = resource,
       .key = Prefix(resource) + id.space + (id.space.empty() ? "" : "/") + id.name,
       .value = std::move(value),
       .at = now_,
       .api_server = static_cast<int>(random_.Index(static_cast<size_t>(options_.api_servers))),
       .stale = random_.Chance(kStaleShare),
       .ttl = resource == kEvents         ? options_.event_ttl
              : resource == kMasterLeases ? kMasterLeaseTtl
                                          : 0});
}

}  // namespace mainstay::bench
