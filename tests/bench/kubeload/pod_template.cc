#include "tests/bench/kubeload/pod_template.h"

#include <algorithm>
#include <cctype>

#include "tests/bench/kubeload/meta.h"

namespace mainstay::bench {
namespace {

// An encoded element of a list, with its field set.
struct Item {
  Proto message;
  std::string fields;
};
// A list whose elements are identified by a name.
using Items = std::map<std::string, Item>;

struct Container {
  std::string name, image, image_id;
  int64_t port = 0;
  Proto arguments;
  Items environment, mounts;
  StringMap limits, requests;
  Proto probes;
  Proto mount_statuses;
};

// The approximate bytes that a running pod has beyond its template: its identity, token volume,
// tolerations, status, and the field sets of the kubelet and the network plugin.
constexpr size_t kPodOverhead = 2500;
constexpr size_t kContainerOverhead = 420;

Proto ListField(uint32_t field, const Items& items) {
  Proto out;
  for (const auto& [name, item] : items) {
    out.Message(field, item.message);
  }
  return out;
}

std::string ListFields(std::string_view name, std::string_view key, const Items& items) {
  std::string members;
  for (const auto& [value, item] : items) {
    members += Element(key, value, item.fields);
  }
  return items.empty() ? "" : Branch(name, Leaves(".") + members);
}

class TemplateMaker {
 public:
  TemplateMaker(const std::string& name, Random& random) : random_(random) {
    labels_ = {{"app.kubernetes.io/name", name}, {"team", random_.Words(1, "")}};
    annotations_ = {{"checksum/config", random_.Hex(64)}};
    AddContainer(name);
  }

  // Adds one randomly chosen feature. A container is added only if `bytes_left` leaves room for it.
  void Grow(size_t bytes_left) {
    Container& container = containers_[random_.Chance(0.6) ? 0 : random_.Index(containers_.size())];
    const double choice = random_.Fraction();
    if (choice < 0.04 && bytes_left > 3000 && containers_.size() < 4) {
      AddContainer(random_.Words(2, "-"));
    } else if (choice < 0.62) {
      AddVariable(container);
    } else if (choice < 0.72) {
      AddVolume(container);
    } else if (choice < 0.82) {
      const std::string flag = "--" + random_.Words(random_.Between(1, 3), "-") + "=";
      container.arguments.Text(4, flag + Setting());
    } else if (choice < 0.9) {
      labels_[QualifiedName()] = random_.Chance(0.7) ? random_.Words(2, "-") : random_.Version();
    } else {
      annotations_[QualifiedName()] = random_.Chance(0.3) ? JsonSettings() : Setting();
    }
  }

  PodTemplate Encode() const {
    PodTemplate out;
    out.labels = labels_;
    out.annotations = annotations_;
    out.volumes = ListField(1, volumes_);
    out.port = containers_[0].port;
    std::string containers;
    for (const Container& container : containers_) {
      out.containers.push_back(EncodeContainer(container));
      containers += Element("name", container.name, ContainerFields(container));
    }
    out.metadata_fields = MapFields("annotations", annotations_) + MapFields("labels", labels_);
    out.spec_fields = Branch("containers", containers) +
                      Leaves("dnsPolicy enableServiceLinks restartPolicy schedulerName") +
                      Leaves("securityContext serviceAccount serviceAccountName") +
                      Leaves("terminationGracePeriodSeconds") +
                      ListFields("volumes", "name", volumes_);
    return out;
  }

 private:
  std::string QualifiedName() {
    const std::string domain = random_.Words(1, "") + ".example.com/";
    return domain + random_.Words(random_.Between(1, 3), "-");
  }

  // Returns the value of a setting: a switch, a number, an address, a path or an opaque token.
  std::string Setting() {
    switch (random_.Index(12)) {
      case 0:
      case 1:
        return random_.Pick({"true", "false", "info", "debug", "production", "30s", "5m", "1"});
      case 2:
      case 3:
        return random_.Number(1, 60000);
      case 4:
        return random_.Words(2, "-") + ".svc.cluster.local:" + random_.Number(1024, 9999);
      case 5:
        return "https://" + random_.Words(3, ".") + ".example.com/" + random_.Words(2, "/");
      case 6:
        return "/var/" + random_.Words(3, "/") + random_.Pick({".yaml", ".pem", ".json", ""});
      case 7:
        return random_.Chance(0.5) ? random_.Uid() : random_.Hex(40);
      case 8:
        return random_.Chance(0.5) ? random_.Base64(44) : random_.Address();
      default:
        return random_.Words(random_.Between(1, 5), random_.Pick({"-", ",", "_"}));
    }
  }

  std::string JsonSettings() {
    std::string json = "{";
    for (int64_t left = random_.Between(2, 12); left > 0; --left) {
      json += "\"" + random_.Words(2, "_") + "\":\"";
      json += Setting() + (left > 1 ? "\"," : "\"}");
    }
    return json;
  }

  Proto Probe(int64_t port) {
    Proto get;
    get.Text(1, random_.Pick({"/healthz", "/ready", "/actuator/health", "/status", "/livez"}));
    get.Message(2, Proto().Int(1, 0).Int(2, port).Text(3, "")).Text(3, "").Text(4, "HTTP");
    Proto probe;
    probe.Message(1, Proto().Message(2, get)).Int(2, random_.Between(0, 60));
    probe.Int(3, random_.Between(1, 10)).Int(4, random_.Between(2, 30));
    return probe.Int(5, 1).Int(6, random_.Between(2, 10));
  }

  void AddContainer(const std::string& name) {
    Container& added = containers_.emplace_back();
    const std::string repository = "registry.example.com/" + random_.Words(1, "") + "/" + name;
    added.name = name;
    added.image = repository + ":" + (random_.Chance(0.5) ? random_.Version() : random_.Hex(12));
    added.image_id = repository + "@sha256:" + random_.Hex(64);
    added.port = random_.Between(1024, 9999);
    added.limits = {{"memory", random_.Number(2, 16) + "Gi"}};
    added.requests = {{"cpu", random_.Number(10, 999) + "m"},
                      {"memory", random_.Number(32, 1000) + "Mi"}};
    if (random_.Chance(0.7)) {
      added.probes.Message(10, Probe(added.port)).Message(11, Probe(added.port));
    }
  }

  void AddVariable(Container& container) {
    std::string name = random_.Words(random_.Between(2, 4), "_");
    std::ranges::transform(name, name.begin(), [](unsigned char c) { return std::toupper(c); });
    Item& item = container.environment[name] = {Proto().Text(1, name), Leaves(". name")};
    if (random_.Chance(0.75)) {
      item.message.Text(2, Setting());
      item.fields += Leaves("value");
      return;
    }
    const bool secret = random_.Chance(0.6);
    Proto selector;
    selector.Message(1, Proto().Text(1, random_.Words(2, "-"))).Text(2, random_.Words(2, "-"));
    item.message.Text(2, "").Message(3, Proto().Message(secret ? 4 : 3, selector));
    item.fields += Branch("valueFrom", Leaves(secret ? ". secretKeyRef" : ". configMapKeyRef"));
  }

  void AddVolume(Container& container) {
    const std::string name = random_.Words(2, "-");
    const std::string object = name + "-" + random_.Suffix(10);
    Proto source;
    std::string fields;
    if (const double choice = random_.Fraction(); choice < 0.4) {
      source.Message(19, Proto().Message(1, Proto().Text(1, object)).Int(3, 0644));
      fields = Branch("configMap", Leaves(". defaultMode name")) + Leaves("name");
    } else if (choice < 0.75) {
      source.Message(6, Proto().Text(1, object).Int(3, 0644));
      fields = Leaves("name") + Branch("secret", Leaves(". defaultMode secretName"));
    } else {
      source.Message(2, Proto().Text(1, ""));
      fields = Leaves("emptyDir name");
    }
    volumes_[name] = {Proto().Text(1, name).Message(2, source), Leaves(".") + fields};
    const std::string path = "/etc/" + random_.Words(2, "/");
    container.mounts[path] = {Proto().Text(1, name).Int(2, 0).Text(3, path).Text(4, "").Text(6, ""),
                              Leaves(". mountPath name")};
    container.mount_statuses.Message(12, Proto().Text(1, name).Text(2, path).Int(3, 0));
  }

  static ContainerTemplate EncodeContainer(const Container& from) {
    ContainerTemplate out;
    out.name = from.name;
    out.image = from.image;
    out.image_id = from.image_id;
    const Proto resources = Quantities(1, from.limits).Append(Quantities(2, from.requests));
    out.head.Text(1, from.name).Text(2, from.image).Append(from.arguments).Text(5, "");
    out.head.Message(
        6, Proto().Text(1, "http").Int(2, 0).Int(3, from.port).Text(4, "TCP").Text(5, ""));
    out.head.Append(ListField(7, from.environment)).Message(8, resources);
    out.head.Append(ListField(9, from.mounts));
    out.tail.Append(from.probes).Text(13, "/dev/termination-log").Text(14, "IfNotPresent");
    out.tail.Int(16, 0).Int(17, 0).Int(18, 0).Text(20, "File");
    out.status.Append(Quantities(10, from.requests)).Message(11, resources);
    out.status.Append(from.mount_statuses);
    return out;
  }

  static std::string ContainerFields(const Container& from) {
    const std::string probe =
        Leaves(". failureThreshold") + Branch("httpGet", Leaves(". path port scheme")) +
        Leaves("initialDelaySeconds periodSeconds successThreshold") + Leaves("timeoutSeconds");
    const bool probes = !from.probes.bytes().empty();
    const std::string port = R"("k:{\"containerPort\":)" + std::to_string(from.port) +
                             R"(,\"protocol\":\"TCP\"}":{".":{},"f:containerPort":{},)" +
                             R"("f:name":{},"f:protocol":{}},)";
    return Leaves(from.arguments.bytes().empty() ? "." : ". args") +
           ListFields("env", "name", from.environment) + Leaves("image imagePullPolicy") +
           (probes ? Branch("livenessProbe", probe) : "") + Leaves("name") +
           Branch("ports", Leaves(".") + port) + (probes ? Branch("readinessProbe", probe) : "") +
           Branch("resources", Leaves(".") + MapFields("limits", from.limits) +
                                   MapFields("requests", from.requests)) +
           Leaves("terminationMessagePath terminationMessagePolicy") +
           ListFields("volumeMounts", "mountPath", from.mounts);
  }

  Random& random_;
  StringMap labels_, annotations_;
  Items volumes_;
  std::vector<Container> containers_;
};

size_t RunningPodBytes(const PodTemplate& pod) {
  size_t bytes = kPodOverhead +
                 Proto().Map(11, pod.labels).Map(12, pod.annotations).bytes().size() +
                 pod.volumes.bytes().size() + pod.metadata_fields.size() + pod.spec_fields.size();
  for (const ContainerTemplate& container : pod.containers) {
    bytes += kContainerOverhead + container.head.bytes().size() + container.tail.bytes().size() +
             container.status.bytes().size();
  }
  return bytes;
}

}  // namespace

PodTemplate MakePodTemplate(const std::string& name, size_t pod_bytes, Random& random) {
  TemplateMaker maker(name, random);
  while (true) {
    PodTemplate pod = maker.Encode();
    const size_t bytes = RunningPodBytes(pod);
    if (bytes >= pod_bytes) {
      return pod;
    }
    // A feature adds about 200 bytes on average, so each round closes about a third of the gap.
    for (size_t i = 0; i <= (pod_bytes - bytes) / 600; ++i) {
      maker.Grow(pod_bytes - bytes);
    }
  }
}

}  // namespace mainstay::bench
