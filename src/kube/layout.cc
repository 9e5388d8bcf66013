#include "kube/layout.h"

#include <algorithm>
#include <optional>
#include <utility>

#include "fmt/format.h"

#include "base/common/text.h"
#include "kube/encoding.h"
#include "kube/objects.h"

namespace mainstay::kube {
namespace {

// The API servers coordinate their compactions through this key, whatever their prefix is.
constexpr char kCompactionKey[] = "compact_rev_key";
// Its value is a revision in decimal, which is shorter than any object.
constexpr size_t kCompactionValueBytesMax = 20;
// An API server's own lease is far smaller than this. By default, every object in a frame is larger.
constexpr size_t kServerLeaseBytesMax = 1023;

// The resources whose directory differs from their name.
constexpr std::pair<std::string_view, std::string_view> kRenamedResources[] = {
    {"controllers", "replicationcontrollers"},
    {"ingress", "ingresses"},
    {"minions", "nodes"},
    {"services/endpoints", "endpoints"},
    {"services/specs", "services"}};

// Returns the path component that starts at `from`, or nullopt if no slash follows it.
std::optional<std::string_view> DirectoryAt(std::string_view key, size_t from) {
  const size_t slash = key.find('/', from);
  return slash == std::string_view::npos ? std::nullopt
                                         : std::optional(key.substr(from, slash - from));
}

// Removes the last path component and its leading slash from `path`, and returns the component.
// REQUIRES: `path` is empty or starts with a slash.
std::string_view PopComponent(std::string_view* path) {
  const size_t slash = path->rfind('/');
  return std::exchange(*path, path->substr(0, slash)).substr(slash + 1);
}

// Returns false if `value` is known to be an object of another kind. A tenant can name a namespace
// "masterleases", and its ConfigMaps must not be protected.
bool MayHaveKind(std::string_view value, std::string_view kind) {
  const std::optional<Envelope> envelope = ReadEnvelope(value);
  return !envelope || envelope->type.empty() || envelope->type.ends_with(kind);
}

}  // namespace

Layout::Layout(std::string_view prefix) {
  for (const std::string& part : Split(prefix, '/')) {
    root_ += part.empty() ? "" : part + "/";
  }
}

Layout Layout::At(std::string_view directory) {
  Layout layout;
  layout.root_ = directory;
  return layout;
}

Layout::Parts Layout::Parse(std::string_view key) const {
  if (!key.starts_with(root_)) {
    return {};
  }
  size_t end = root_.size();
  std::optional<std::string_view> directory = DirectoryAt(key, end);
  // The name of an API group contains a dot, and is followed by the name of the resource.
  if (directory && (*directory == "services" || directory->find('.') != std::string_view::npos)) {
    const std::string_view group = *directory;
    end += group.size() + 1;
    directory = DirectoryAt(key, end);
    if (directory == group && group != "services") {  // An aggregated API server repeats its group.
      end += group.size() + 1;
      directory = DirectoryAt(key, end);
    }
  }
  if (!directory) {
    return {};
  }
  end += directory->size() + 1;
  // An object's name contains no slash, so a further directory is a namespace.
  return {key.substr(0, end), DirectoryAt(key, end).value_or("")};
}

std::string Layout::ResourceOf(std::string_view key) const {
  std::string_view path = Parse(key).resource_prefix;
  if (path.empty()) {
    return "";
  }
  path.remove_prefix(root_.size());
  path.remove_suffix(1);
  for (const auto& [directory, name] : kRenamedResources) {
    if (path == directory) {
      return std::string(name);
    }
  }
  const std::optional<std::string_view> group = DirectoryAt(path, 0);
  return group ? std::string(path.substr(path.rfind('/') + 1)) + "." + std::string(*group)
               : std::string(path);
}

bool Layout::MayBeDeletionStep(std::string_view value) const {
  return MayBeTerminatingObject(value);
}

bool Layout::Owns(std::string_view key) const {
  return key.starts_with(root_) || key == kCompactionKey;
}

Protection Layout::ProtectionOf(std::string_view key, std::string_view value) const {
  // A gRPC proxy with --namespace puts an arbitrary text before each key.
  if (key.ends_with(kCompactionKey) &&
      (key == kCompactionKey || value.size() <= kCompactionValueBytesMax)) {
    return Protection::kCritical;
  }
  key.remove_prefix(std::min(key.find('/'), key.size()));
  PopComponent(&key);
  const std::string_view directory = PopComponent(&key);
  if (directory == "masterleases" || directory == "peerserverleases") {
    // These objects of a namespace with that name cannot be told apart by their kind. Custom
    // resources are stored as JSON, and the others may be encrypted.
    const bool in_namespace = value.starts_with(R"({"apiVersion")") || key.ends_with("/secrets") ||
                              key.ends_with("/configmaps") || key.ends_with("/services/endpoints");
    return !in_namespace && MayHaveKind(value, "Endpoints") &&
                   FramedSize(value).value_or(0) <= kServerLeaseBytesMax
               ? Protection::kCritical
               : Protection::kNone;
  }
  if (PopComponent(&key) != "leases" || !MayHaveKind(value, "Lease")) {
    return Protection::kNone;
  }
  return directory == "kube-system" || directory == "kube-node-lease" ? Protection::kCritical
                                                                      : Protection::kProtected;
}

std::string Layout::PrefixOf(std::string_view resource) const {
  for (const auto& [directory, name] : kRenamedResources) {
    if (resource == name) {
      return fmt::format("{}{}/", root_, directory);
    }
  }
  const size_t dot = resource.find('.');
  return dot == std::string_view::npos
             ? fmt::format("{}{}/", root_, resource)
             : fmt::format("{}{}/{}/", root_, resource.substr(dot + 1), resource.substr(0, dot));
}

std::string Layout::KeyOf(std::string_view resource, std::string_view name) const {
  return fmt::format("{}{}", PrefixOf(resource), name);
}

std::string Layout::KeyOf(std::string_view resource,
                          std::string_view space,
                          std::string_view name) const {
  return fmt::format("{}{}/{}", PrefixOf(resource), space, name);
}

}  // namespace mainstay::kube
