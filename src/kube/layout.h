// Layout knows the keys under which one Kubernetes cluster stores its objects. With the default
// prefix, they look like these:
//
//   /registry/pods/NAMESPACE/NAME                  An object of a built-in resource.
//   /registry/minions/NAME                         A node. A few directories have historical names.
//   /registry/example.com/widgets/NAMESPACE/NAME   An object of the resource widgets.example.com.
//
// Threads     All const methods are thread-safe.
#pragma once

#include <string>
#include <string_view>

#include "base/common/key_schema.h"

namespace mainstay::kube {

// The default of the API server's --etcd-prefix.
inline constexpr char kDefaultPrefix[] = "/registry";

class Layout final : public KeySchema {
 public:
  // `prefix` is the API server's --etcd-prefix. Missing and repeated slashes do not matter.
  explicit Layout(std::string_view prefix = kDefaultPrefix);
  // Returns the layout whose root() is exactly `directory`. Behind a gRPC proxy with --namespace,
  // the keys need not start with a slash.
  static Layout At(std::string_view directory);

  std::string_view root() const override { return root_; }
  Parts Parse(std::string_view key) const override;
  // Returns the name that kubectl uses, such as "nodes" for "/registry/minions/".
  std::string ResourceOf(std::string_view key) const override;
  // Protects the keys that a control plane must write to stay alive. It recognizes them by their
  // ends, and so protects every Kubernetes in the store, whatever its prefix.
  Protection ProtectionOf(std::string_view key, std::string_view value) const override;
  // Returns MayBeTerminatingObject(value).
  bool MayBeDeletionStep(std::string_view value) const override;

  // Returns true if the API server may have written `key`.
  bool Owns(std::string_view key) const;
  // Returns the prefix of all objects of `resource`, which is named as by ResourceOf().
  std::string PrefixOf(std::string_view resource) const;
  // Returns the key of a cluster-scoped object.
  std::string KeyOf(std::string_view resource, std::string_view name) const;
  // Returns the key of an object in the namespace `space`.
  std::string KeyOf(std::string_view resource, std::string_view space, std::string_view name) const;

 private:
  std::string root_ = "/";
};

}  // namespace mainstay::kube
