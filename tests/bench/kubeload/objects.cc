#include "tests/bench/kubeload/objects.h"

#include <algorithm>
#include <cmath>

namespace mainstay::bench {
namespace {

constexpr std::string_view kController = "kube-controller-manager";
constexpr std::string_view kTokenPath = "/var/run/secrets/kubernetes.io/serviceaccount";

Proto TokenVolume(const std::string& name) {
  static const Proto kSource = [] {
    const Proto token = Proto().Text(1, "").Int(2, 3607).Text(3, "token");
    Proto authority;
    authority.Message(1, Proto().Text(1, "kube-root-ca.crt"));
    authority.Message(2, Proto().Text(1, "ca.crt").Text(2, "ca.crt"));
    Proto file;
    file.Text(1, "namespace").Message(2, Proto().Text(1, "v1").Text(2, "metadata.namespace"));
    Proto projected;
    projected.Message(1, Proto().Message(4, token)).Message(1, Proto().Message(3, authority));
    projected.Message(1, Proto().Message(2, Proto().Message(1, file))).Int(2, 0644);
    return Proto().Message(26, projected);
  }();
  return Proto().Text(1, name).Message(2, kSource);
}

// Returns the PodSpec of `pod`, with what admission adds. If `pod` is null, returns the template's.
Proto PodSpec(const Workload& workload, const Pod* pod) {
  Proto spec = workload.pod.volumes;
  Proto mount;
  if (pod != nullptr) {
    spec.Message(1, TokenVolume(pod->token_volume));
    mount.Message(
        9,
        Proto().Text(1, pod->token_volume).Int(2, 1).Text(3, kTokenPath).Text(4, "").Text(6, ""));
  }
  for (const ContainerTemplate& container : workload.pod.containers) {
    spec.Message(2, Proto(container.head).Append(mount).Append(container.tail));
  }
  const std::string& account = workload.deployment.name;
  spec.Text(3, "Always").Int(4, 30).Text(6, "ClusterFirst").Text(8, account).Text(9, account);
  spec.Text(10, pod != nullptr && pod->stage != PodStage::kCreated ? pod->node : "");
  spec.Int(11, 0).Int(12, 0).Int(13, 0).Text(14, "").Text(16, "").Text(17, "");
  spec.Text(19, "default-scheduler");
  if (pod != nullptr) {
    for (const char* taint : {"node.kubernetes.io/not-ready", "node.kubernetes.io/unreachable"}) {
      spec.Message(
          22,
          Proto().Text(1, taint).Text(2, "Exists").Text(3, "").Text(4, "NoExecute").Int(5, 300));
    }
    spec.Text(24, "").Int(25, 0).Int(30, 1).Text(31, "PreemptLowerPriority");
  }
  return spec;
}

bool IsReady(const Pod& pod) {
  return pod.stage == PodStage::kReady || pod.stage == PodStage::kDeleting;
}

Proto PodCondition(std::string_view type, bool holds, int64_t since, const Pod& pod) {
  Proto condition;
  condition.Text(1, type).Text(2, holds ? "True" : "False").Text(3, "").Message(4, Time(since));
  const std::string& container = pod.workload->pod.containers[0].name;
  condition.Text(5, holds ? "" : "ContainersNotReady");
  return condition.Text(6, holds ? "" : "containers with unready status: [" + container + "]");
}

Proto ContainerStatus(const Pod& pod, const ContainerTemplate& container, const std::string& id) {
  const bool started = pod.stage >= PodStage::kRunning;
  const Proto start = Time(pod.id.created + 2);
  Proto state;
  if (!started) {
    state.Message(1, Proto().Text(1, "ContainerCreating").Text(2, ""));
  } else if (pod.stage < PodStage::kTerminated) {
    state.Message(2, Proto().Message(1, start));
  } else {
    Proto exit;
    exit.Int(1, 0).Int(2, 0).Text(3, "Completed").Text(4, "").Message(5, start);
    state.Message(3, exit.Message(6, Time(pod.changed)).Text(7, id));
  }
  Proto status;
  status.Text(1, container.name).Message(2, state).Text(3, "").Int(4, IsReady(pod) ? 1 : 0);
  status.Int(5, 0).Text(6, container.image).Text(7, started ? container.image_id : "");
  status.Text(8, started ? id : "").Int(9, started ? 1 : 0).Append(container.status);
  return status.Message(
      12, Proto().Text(1, pod.token_volume).Text(2, kTokenPath).Int(3, 1).Text(4, "Disabled"));
}

Proto PodStatus(const Pod& pod) {
  const bool placed = pod.stage >= PodStage::kStarting;
  const bool started = pod.stage >= PodStage::kRunning;
  Proto status;
  status.Text(1, !started                            ? "Pending"
                 : pod.stage < PodStage::kTerminated ? "Running"
                                                     : "Succeeded");
  if (placed) {
    status.Message(2, PodCondition("PodReadyToStartContainers", true, pod.id.created + 1, pod));
    status.Message(2, PodCondition("Initialized", true, pod.id.created, pod));
    status.Message(2, PodCondition("Ready", IsReady(pod), pod.changed, pod));
    status.Message(2, PodCondition("ContainersReady", IsReady(pod), pod.changed, pod));
  }
  if (pod.stage != PodStage::kCreated) {
    status.Message(2, PodCondition("PodScheduled", true, pod.id.created, pod));
  }
  status.Text(3, "").Text(4, "").Text(5, placed ? pod.host_ip : "").Text(6, started ? pod.ip : "");
  if (placed) {
    status.Message(7, Time(pod.id.created));
    Random ids(pod.seed);
    for (const ContainerTemplate& container : pod.workload->pod.containers) {
      status.Message(8, ContainerStatus(pod, container, "containerd://" + ids.Hex(64)));
    }
  }
  status.Text(9, "Burstable").Text(11, "");
  if (started) {
    status.Message(12, Proto().Text(1, pod.ip));
  }
  return placed ? status.Text(14, "").Message(16, Proto().Text(1, pod.host_ip)) : status;
}

// Returns the field set of a list of conditions with the space-separated `fields`.
std::string ConditionFields(std::initializer_list<std::string_view> types,
                            std::string_view fields) {
  std::string members;
  for (const std::string_view type : types) {
    members += Element("type", type, Leaves(fields));
  }
  return Branch("conditions", members);
}

std::string KubeletFields(const Pod& pod) {
  static const std::string kCommon =
      ConditionFields({"ContainersReady", "Initialized", "PodReadyToStartContainers", "Ready"},
                      ". lastProbeTime lastTransitionTime status type") +
      Leaves("containerStatuses hostIP hostIPs phase podIP");
  const std::string addresses = Leaves(".") + Element("ip", pod.ip, Leaves(". ip"));
  return Branch("status", kCommon + Branch("podIPs", addresses) + Leaves("startTime"));
}

int64_t CountReady(const Workload& workload) {
  return std::ranges::count_if(workload.pods, [](const auto& pod) { return IsReady(*pod); });
}

// Returns the fields that DeploymentSpec and ReplicaSetSpec share.
Proto ReplicatedSpec(const Workload& workload) {
  Proto meta;
  meta.Text(1, "").Text(2, "").Text(3, "").Text(4, "").Text(5, "").Text(6, "").Int(7, 0);
  meta.Text(8, "").Map(11, workload.pod.labels).Map(12, workload.pod.annotations);
  Proto spec;
  spec.Int(1, std::ssize(workload.pods)).Message(2, Proto().Map(1, workload.pod.labels));
  return spec.Message(3, Proto().Message(1, meta).Message(2, PodSpec(workload, nullptr)));
}

std::string ReplicatedSpecFields(const Workload& workload) {
  const std::string pod =
      Branch("metadata", workload.pod.metadata_fields) + Branch("spec", workload.pod.spec_fields);
  return Branch("spec", Leaves("replicas selector") + Branch("template", pod));
}

Proto DeploymentCondition(std::string_view type,
                          std::string_view reason,
                          std::string_view message,
                          int64_t updated,
                          int64_t since) {
  Proto condition;
  condition.Text(1, type).Text(2, "True").Text(4, reason).Text(5, message);
  return condition.Message(6, Time(updated)).Message(7, Time(since));
}

Proto NodeStatus(const Node& node, const std::vector<Proto>& images, int64_t now, Random& random) {
  const int64_t cores = int64_t{4} << random.Index(5);
  const int64_t memory = cores * 4000000 + random.Between(0, 99999);
  StringMap capacity = {{"cpu", std::to_string(cores)},
                        {"ephemeral-storage", random.Number(90000000, 500000000) + "Ki"},
                        {"hugepages-1Gi", "0"},
                        {"hugepages-2Mi", "0"},
                        {"memory", std::to_string(memory) + "Ki"},
                        {"pods", "110"}};
  Proto status = Quantities(1, capacity);
  capacity["memory"] = std::to_string(memory - 1126400) + "Ki";
  status.Append(Quantities(2, capacity)).Text(3, "");
  static constexpr const char* kConditions[][4] = {
      {"MemoryPressure", "False", "KubeletHasSufficientMemory",
       "kubelet has sufficient memory available"},
      {"DiskPressure", "False", "KubeletHasNoDiskPressure", "kubelet has no disk pressure"},
      {"PIDPressure", "False", "KubeletHasSufficientPID", "kubelet has sufficient PID available"},
      {"Ready", "True", "KubeletReady", "kubelet is posting ready status"}};
  for (const auto& [type, holds, reason, message] : kConditions) {
    Proto condition;
    condition.Text(1, type).Text(2, holds).Message(3, Time(now)).Message(4, Time(node.id.created));
    status.Message(4, condition.Text(5, reason).Text(6, message));
  }
  status.Message(5, Proto().Text(1, "InternalIP").Text(2, node.ip));
  status.Message(5, Proto().Text(1, "Hostname").Text(2, node.id.name));
  status.Message(6, Proto().Message(1, Proto().Int(1, 10250)));
  Proto info;
  info.Text(1, random.Hex(32)).Text(2, random.Uid()).Text(3, random.Uid());
  info.Text(4, "6.12." + random.Number(30, 48) + "-amd64").Text(5, "Debian GNU/Linux 13 (trixie)");
  info.Text(6, "containerd://2.1." + random.Number(0, 4)).Text(7, "v1.34." + random.Number(0, 3));
  status.Message(7, info.Text(8, "").Text(9, "linux").Text(10, "amd64"));
  for (int64_t left = random.Between(4, 16); left > 0; --left) {
    status.Message(8, images[random.Index(images.size())]);
  }
  return status;
}

// Returns a Lease whose metadata starts with `meta`. `meta_fields` is the field set of `meta`.
std::string Lease(Proto meta,
                  const std::string& meta_fields,
                  std::string_view manager,
                  const std::string& holder,
                  double now) {
  static const std::string kSpecFields =
      Branch("spec", Leaves("holderIdentity leaseDurationSeconds renewTime"));
  constexpr std::string_view kVersion = "coordination.k8s.io/v1";
  const auto seconds = static_cast<int64_t>(now);
  const auto microseconds = static_cast<int64_t>((now - std::floor(now)) * 1e6);
  meta.Append(Managed(manager, kVersion, seconds, meta_fields + kSpecFields));
  Proto spec;
  spec.Text(1, holder).Int(2, 40).Message(4, Proto().Int(1, seconds).Int(2, microseconds * 1000));
  return Stored(kVersion, "Lease", Proto().Message(1, meta).Message(2, spec));
}

}  // namespace

Proto MakeNodeImage(Random& random) {
  const std::string repository = "registry.example.com/" + random.Words(2, "/");
  Proto image;
  image.Text(1, repository + "@sha256:" + random.Hex(64));
  return image.Text(1, repository + ":" + random.Version())
      .Int(2, random.Between(1 << 22, 1 << 30));
}

std::string EncodePod(const Pod& pod) {
  const Workload& workload = *pod.workload;
  Proto meta = Meta(pod.id, 1, workload.replica_set.name + "-");
  if (pod.stage >= PodStage::kDeleting) {
    meta.Message(9, Time(pod.deleted + 30)).Int(10, 30);
  }
  meta.Map(11, workload.pod.labels).Map(12, workload.pod.annotations);
  meta.Append(Owner("apps/v1", "ReplicaSet", workload.replica_set));
  const std::string meta_fields =
      workload.pod.metadata_fields + Leaves("generateName") + OwnerFields(workload.replica_set);
  meta.Append(Managed(kController, "v1", pod.id.created,
                      Branch("metadata", meta_fields) + Branch("spec", workload.pod.spec_fields)));
  if (pod.stage >= PodStage::kStarting) {
    meta.Append(Managed("kubelet", "v1", pod.changed, KubeletFields(pod), "status"));
  }
  Proto object;
  object.Message(1, meta).Message(2, PodSpec(workload, &pod)).Message(3, PodStatus(pod));
  return Stored("v1", "Pod", object);
}

std::string EncodeDeployment(const Workload& workload, int64_t now) {
  static const std::string kStatusFields =
      Branch("status",
             Leaves("availableReplicas") +
                 ConditionFields({"Available", "Progressing"},
                                 ". lastTransitionTime lastUpdateTime message reason status type") +
                 Leaves("observedGeneration readyReplicas replicas updatedReplicas"));
  const int64_t created = workload.deployment.created;
  Proto meta = Meta(workload.deployment, 1);
  meta.Map(11, workload.pod.labels).Map(12, {{"deployment.kubernetes.io/revision", "1"}});
  meta.Append(Managed("helm", "apps/v1", created, ReplicatedSpecFields(workload)));
  meta.Append(Managed(kController, "apps/v1", now, kStatusFields, "status"));
  const Proto quarter = Proto().Int(1, 1).Int(2, 0).Text(3, "25%");
  Proto spec = ReplicatedSpec(workload);
  spec.Message(
      4,
      Proto().Text(1, "RollingUpdate").Message(2, Proto().Message(1, quarter).Message(2, quarter)));
  spec.Int(5, 0).Int(6, 10).Int(7, 0).Int(9, 600);
  const int64_t all = std::ssize(workload.pods);
  const int64_t ready = CountReady(workload);
  Proto status;
  status.Int(1, 1).Int(2, all).Int(3, all).Int(4, ready).Int(5, all - ready);
  status.Message(6, DeploymentCondition("Available", "MinimumReplicasAvailable",
                                        "Deployment has minimum availability.", created, created));
  const std::string progress = "ReplicaSet \"" + workload.replica_set.name + "\" is progressing.";
  status.Message(6,
                 DeploymentCondition("Progressing", "ReplicaSetUpdated", progress, now, created));
  return Stored("apps/v1", "Deployment",
                Proto().Message(1, meta).Message(2, spec).Message(3, status.Int(7, ready)));
}

std::string EncodeReplicaSet(const Workload& workload, int64_t now) {
  static const std::string kStatusFields = Branch(
      "status",
      Leaves("availableReplicas fullyLabeledReplicas observedGeneration readyReplicas replicas"));
  Proto meta = Meta(workload.replica_set, 1);
  meta.Map(11, workload.pod.labels).Append(Owner("apps/v1", "Deployment", workload.deployment));
  meta.Append(Managed(
      kController, "apps/v1", workload.replica_set.created,
      Branch("metadata", OwnerFields(workload.deployment)) + ReplicatedSpecFields(workload)));
  meta.Append(Managed(kController, "apps/v1", now, kStatusFields, "status"));
  const int64_t all = std::ssize(workload.pods);
  const int64_t ready = CountReady(workload);
  Proto object;
  object.Message(1, meta).Message(2, ReplicatedSpec(workload).Int(4, 0));
  object.Message(3, Proto().Int(1, all).Int(2, all).Int(3, 1).Int(4, ready).Int(5, ready));
  return Stored("apps/v1", "ReplicaSet", object);
}

std::string EncodeEndpoints(const Workload& workload, int64_t now) {
  const StringMap labels = {{"endpoints.kubernetes.io/managed-by", "endpoint-controller"}};
  Proto meta = Meta(workload.endpoints);
  meta.Map(11, labels)
      .Append(Managed(kController, "v1", now,
                      Branch("metadata", MapFields("labels", labels)) + Leaves("subsets")));
  Proto subset;
  for (const auto& pod : workload.pods) {
    Proto address;
    address.Text(1, pod->ip).Message(2, PodReference(pod->id)).Text(3, "").Text(4, pod->node);
    subset.Message(IsReady(*pod) ? 1 : 2, address);
  }
  subset.Message(3, Proto().Text(1, "http").Int(2, workload.pod.port).Text(3, "TCP"));
  return Stored("v1", "Endpoints", Proto().Message(1, meta).Message(2, subset));
}

std::string EncodeEndpointSlice(const Workload& workload, int64_t now) {
  constexpr std::string_view kVersion = "discovery.k8s.io/v1";
  const StringMap labels = {
      {"endpointslice.kubernetes.io/managed-by", "endpointslice-controller.k8s.io"},
      {"kubernetes.io/service-name", workload.service.name}};
  const std::string meta_fields =
      Leaves("generateName") + MapFields("labels", labels) + OwnerFields(workload.service);
  Proto meta = Meta(workload.slice, now - workload.slice.created, workload.service.name + "-");
  meta.Map(11, labels).Append(Owner("v1", "Service", workload.service));
  meta.Append(
      Managed(kController, kVersion, now,
              Leaves("addressType endpoints") + Branch("metadata", meta_fields) + Leaves("ports")));
  Proto object;
  object.Message(1, meta);
  for (const auto& pod : workload.pods) {
    const int ready = IsReady(*pod) ? 1 : 0;
    Proto endpoint;
    endpoint.Text(1, pod->ip).Message(2, Proto().Int(1, ready).Int(2, ready).Int(3, 0));
    object.Message(2, endpoint.Message(4, PodReference(pod->id)).Text(6, pod->node));
  }
  object.Message(3, Proto().Text(1, "http").Text(2, "TCP").Int(3, workload.pod.port));
  return Stored(kVersion, "EndpointSlice", object.Text(4, "IPv4"));
}

std::string EncodeNode(const Node& node, const std::vector<Proto>& images, int64_t now) {
  static const std::string kStatusFields = Branch(
      "status", ConditionFields({"DiskPressure", "MemoryPressure", "PIDPressure", "Ready"},
                                "lastHeartbeatTime lastTransitionTime message reason status") +
                    Leaves("images"));
  Random random(node.seed);
  const std::string zone = "north-1" + random.Pick({"a", "b", "c"});
  const StringMap labels = {
      {"kubernetes.io/arch", "amd64"},
      {"kubernetes.io/hostname", node.id.name},
      {"kubernetes.io/os", "linux"},
      {"node.kubernetes.io/instance-type", "standard-" + random.Number(1, 12)},
      {"topology.kubernetes.io/region", "north-1"},
      {"topology.kubernetes.io/zone", zone}};
  const std::string instance = "i-" + random.Hex(17);
  const StringMap annotations = {
      {"csi.volume.kubernetes.io/nodeid", R"({"disk.csi.example.com":")" + instance + "\"}"},
      {"node.alpha.kubernetes.io/ttl", "60"},
      {"volumes.kubernetes.io/controller-managed-attach-detach", "true"}};
  const std::string meta_fields =
      MapFields("annotations", annotations) + MapFields("labels", labels);
  Proto meta = Meta(node.id);
  meta.Map(11, labels).Map(12, annotations);
  meta.Append(Managed("kubelet", "v1", node.id.created,
                      Branch("metadata", meta_fields) + Branch("spec", Leaves("providerID"))));
  meta.Append(Managed("kubelet", "v1", now, kStatusFields, "status"));
  const std::string range = node.ip.substr(0, node.ip.rfind('.')) + ".0/24";
  Proto spec;
  spec.Text(1, range).Text(2, "").Text(3, "cloud:///" + zone + "/" + instance).Int(4, 0);
  Proto object;
  object.Message(1, meta).Message(2, spec.Text(7, range));
  return Stored("v1", "Node", object.Message(3, NodeStatus(node, images, now, random)));
}

std::string EncodeNodeLease(const Node& node, double now) {
  Proto meta = Meta({node.id.name, "kube-node-lease", node.lease_uid, node.id.created});
  meta.Message(13,
               Proto().Text(1, "Node").Text(3, node.id.name).Text(4, node.id.uid).Text(5, "v1"));
  return Lease(std::move(meta), Branch("metadata", OwnerFields(node.id)), "kubelet", node.id.name,
               now);
}

std::string EncodeLease(const Identity& id, const std::string& holder, double now) {
  return Lease(Meta(id), "", id.name, holder, now);
}

std::string EncodeMasterLease(const std::string& ip, int64_t generation) {
  Proto meta;
  meta.Text(1, "").Text(2, "").Text(3, "").Text(4, "").Text(5, "").Text(6, "").Int(7, generation);
  Proto object;
  object.Message(1, meta.Text(8, ""));
  object.Message(2, Proto().Message(1, Proto().Text(1, ip).Text(3, "")));
  return Stored("v1", "Endpoints", object);
}

std::string EncodeEvent(const Identity& id,
                        const Pod& pod,
                        std::string_view reason,
                        std::string_view message) {
  static const std::string kFields =
      Leaves("count firstTimestamp involvedObject lastTimestamp message reason") +
      Leaves("reportingComponent reportingInstance") + Branch("source", Leaves("component host")) +
      Leaves("type");
  Proto event;
  event.Message(1, Meta(id).Append(Managed("kubelet", "v1", id.created, kFields)));
  event.Message(2, PodReference(pod.id)).Text(3, reason).Text(4, message);
  event.Message(5, Proto().Text(1, "kubelet").Text(2, pod.node));
  event.Message(6, Time(id.created)).Message(7, Time(id.created)).Int(8, 1).Text(9, "Normal");
  event.Text(10, "").Text(12, "").Text(14, "kubelet").Text(15, pod.node);
  return Stored("v1", "Event", event);
}

}  // namespace mainstay::bench
