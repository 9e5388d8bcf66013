// KeySchema tells a member what an application's keys and values mean, as far as the rules for a
// full store and the usage reports need to know. The base class knows no application.
//
// Role        kube::Layout implements it for Kubernetes. A member receives it in its options.
// Invariants  I1 Any client can write any key, so all methods accept arbitrary bytes.
//             I2 No result affects how a Raft entry is applied. Members may have different schemas.
// Threads     All methods are thread-safe.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

namespace mainstay {

// Writes to protected keys go first under overload, and may use the reserve of a full store.
enum class Protection : uint8_t {
  kNone,
  kProtected,
  kCritical,  // The application itself fails without this key, and its tenants cannot write it.
};

class KeySchema {
 public:
  // The parts of a key. Both point into the key.
  struct Parts {
    // The prefix of all objects of the key's resource, or empty if it belongs to no resource.
    std::string_view resource_prefix;
    // The namespace, or empty if the object has none.
    std::string_view namespace_name;
  };

  virtual ~KeySchema() = default;
  // Returns the directory of all resources with a trailing slash, or "" if there is none.
  virtual std::string_view root() const { return {}; }
  // Splits a key, or a prefix of keys.
  virtual Parts Parse(std::string_view /*key*/) const { return {}; }
  // Returns the name under which users know the resource of a key or prefix, or "" if it has none.
  virtual std::string ResourceOf(std::string_view /*key*/) const { return {}; }
  // Returns the protection of a put of `value` to `key`. It is called for every put.
  virtual Protection ProtectionOf(std::string_view /*key*/, std::string_view /*value*/) const {
    return Protection::kNone;
  }
  // Returns true if overwriting a key with `value` may be a step toward deleting that key.
  virtual bool MayBeDeletionStep(std::string_view /*value*/) const { return false; }
};

// Returns a printable key or prefix, followed by the name of its resource if the key does not show
// it. An example is "/registry/minions/ (nodes)".
inline std::string WithResource(const std::string& key, const std::string& resource) {
  const std::string directory = resource.substr(0, resource.find('.')) + "/";
  return resource.empty() || key.find(directory) != std::string::npos ? key
                                                                      : key + " (" + resource + ")";
}

}  // namespace mainstay
