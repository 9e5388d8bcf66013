#include "tests/bench/kubeload/meta.h"

#include <algorithm>

namespace mainstay::bench {
namespace {

// Returns a JSON object with `members`, without their last comma.
std::string Braces(std::string_view members) {
  return "{" + std::string(members.substr(0, members.empty() ? 0 : members.size() - 1)) + "}";
}

}  // namespace

std::string Stored(std::string_view api_version, std::string_view kind, const Proto& object) {
  Proto unknown;
  unknown.Message(1, Proto().Text(1, api_version).Text(2, kind)).Message(2, object);
  return unknown.Text(3, "").Text(4, "").Take().insert(0, "k8s\0", 4);
}

Proto Time(int64_t seconds) {
  return Proto().Int(1, seconds).Int(2, 0);
}

Proto Meta(const Identity& id, int64_t generation, std::string_view generate_name) {
  Proto meta;
  meta.Text(1, id.name).Text(2, generate_name).Text(3, id.space).Text(4, "").Text(5, id.uid);
  meta.Text(6, "").Int(7, generation).Message(8, Time(id.created));
  return meta;
}

Proto Owner(std::string_view api_version, std::string_view kind, const Identity& owner) {
  Proto reference;
  reference.Text(1, kind).Text(3, owner.name).Text(4, owner.uid).Text(5, api_version);
  return Proto().Message(13, reference.Int(6, 1).Int(7, 1));
}

Proto Managed(std::string_view manager,
              std::string_view api_version,
              int64_t time,
              std::string_view fields,
              std::string_view subresource) {
  Proto entry;
  entry.Text(1, manager).Text(2, "Update").Text(3, api_version).Message(4, Time(time));
  entry.Text(6, "FieldsV1").Message(7, Proto().Text(1, Braces(fields))).Text(8, subresource);
  return Proto().Message(17, entry);
}

Proto PodReference(const Identity& pod) {
  Proto reference;
  reference.Text(1, "Pod").Text(2, pod.space).Text(3, pod.name).Text(4, pod.uid);
  return reference.Text(5, "").Text(6, "").Text(7, "");
}

Proto Quantities(uint32_t field, const StringMap& amounts) {
  Proto out;
  for (const auto& [name, amount] : amounts) {
    out.Message(field, Proto().Text(1, name).Message(2, Proto().Text(1, amount)));
  }
  return out;
}

std::string Leaves(std::string_view names) {
  std::string out;
  while (!names.empty()) {
    const std::string_view name = names.substr(0, names.find(' '));
    out.append(name == "." ? "\"" : "\"f:").append(name).append("\":{},");
    names.remove_prefix(std::min(names.size(), name.size() + 1));
  }
  return out;
}

std::string Branch(std::string_view name, std::string_view members) {
  return "\"f:" + std::string(name) + "\":" + Braces(members) + ",";
}

std::string Element(std::string_view key, std::string_view value, std::string_view members) {
  return R"("k:{\")" + std::string(key) + R"(\":\")" + std::string(value) + R"(\"}":)" +
         Braces(members) + ",";
}

std::string MapFields(std::string_view name, const StringMap& entries) {
  std::string members = Leaves(".");
  for (const auto& entry : entries) {
    members += Leaves(entry.first);
  }
  return Branch(name, members);
}

std::string OwnerFields(const Identity& owner) {
  return Branch("ownerReferences", Leaves(".") + Element("uid", owner.uid, ""));
}

}  // namespace mainstay::bench
