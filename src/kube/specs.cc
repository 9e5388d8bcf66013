#include "kube/specs.h"

#include "fmt/format.h"

#include "base/common/coding.h"
#include "kube/objects.h"

namespace mainstay::kube {
namespace {

constexpr uint32_t kSpecField = 2;                  // In every object with a spec.
constexpr uint32_t kServicePortsField = 1;          // In ServiceSpec.
constexpr uint32_t kClusterIpField = 3;             // In ServiceSpec.
constexpr uint32_t kHealthCheckNodePortField = 12;  // In ServiceSpec.
constexpr uint32_t kClusterIpsField = 18;           // In ServiceSpec.
constexpr uint32_t kNodePortField = 5;              // In ServicePort.
constexpr uint32_t kVolumeNameField = 3;            // In PersistentVolumeClaimSpec.
constexpr uint32_t kClaimRefField = 4;              // In PersistentVolumeSpec.
constexpr uint32_t kReclaimPolicyField = 5;         // In PersistentVolumeSpec.
constexpr uint32_t kReferenceNamespaceField = 2;    // In ObjectReference.
constexpr uint32_t kReferenceNameField = 3;         // In ObjectReference.
constexpr uint32_t kReferenceUidField = 4;          // In ObjectReference.
constexpr uint32_t kLeaseDurationField = 2;         // In LeaseSpec.

constexpr int64_t kDefaultLeaseSeconds = 15;

// Returns the integer field `number` of `message`, or 0 if it is absent.
int64_t IntegerField(std::string_view message, uint32_t number) {
  for (WireReader reader(message); reader.Next();) {
    if (reader.tag() == VarintTag(number)) {
      return reader.i64();
    }
  }
  return 0;
}

}  // namespace

std::optional<std::vector<std::string>> AddressesOfService(std::string_view value) {
  const std::string spec = ObjectFieldAt(value, {kSpecField});
  if (spec.empty()) {
    return std::nullopt;
  }
  std::vector<std::string> addresses;
  const auto add_port = [&addresses](int64_t port) {
    if (port != 0) {
      addresses.push_back(fmt::format("node port {}", port));
    }
  };
  add_port(IntegerField(spec, kHealthCheckNodePortField));
  for (WireReader reader(spec); reader.Next();) {
    const bool is_ip =
        reader.tag() == BytesTag(kClusterIpField) || reader.tag() == BytesTag(kClusterIpsField);
    if (is_ip && !reader.bytes().empty() && reader.bytes() != "None") {
      addresses.push_back(fmt::format("cluster IP {}", reader.bytes()));
    } else if (reader.tag() == BytesTag(kServicePortsField)) {
      add_port(IntegerField(reader.bytes(), kNodePortField));
    }
  }
  return addresses;
}

std::optional<std::string> VolumeOfClaim(std::string_view value) {
  if (ObjectFieldAt(value, {kSpecField}).empty()) {
    return std::nullopt;
  }
  return ObjectFieldAt(value, {kSpecField, kVolumeNameField});
}

std::optional<VolumeSpec> ReadVolumeSpec(std::string_view value) {
  if (ObjectFieldAt(value, {kSpecField}).empty()) {
    return std::nullopt;
  }
  const auto reference = [value](uint32_t field) {
    return ObjectFieldAt(value, {kSpecField, kClaimRefField, field});
  };
  return VolumeSpec{
      .claim_namespace = reference(kReferenceNamespaceField),
      .claim_name = reference(kReferenceNameField),
      .claim_uid = reference(kReferenceUidField),
      .retained = ObjectFieldAt(value, {kSpecField, kReclaimPolicyField}) == "Retain"};
}

int64_t LeaseSecondsOf(std::string_view value) {
  const int64_t seconds = IntegerField(ObjectFieldAt(value, {kSpecField}), kLeaseDurationField);
  return seconds > 0 ? seconds : kDefaultLeaseSeconds;
}

}  // namespace mainstay::kube
