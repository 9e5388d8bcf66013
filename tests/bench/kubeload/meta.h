// The parts that all Kubernetes objects share, in the API server's protobuf storage encoding.
// The field numbers are those of k8s.io/apimachinery. Times are seconds since 1970.
#pragma once

#include <initializer_list>
#include <string>
#include <string_view>

#include "tests/bench/proto.h"

namespace mainstay::bench {

// The fields of ObjectMeta that identify an object.
struct Identity {
  std::string name;
  std::string space;  // The namespace.
  std::string uid;
  int64_t created = 0;
};

// Returns the stored value for `object`: the magic "k8s\0" and a runtime.Unknown message.
std::string Stored(std::string_view api_version, std::string_view kind, const Proto& object);

// Returns a Time.
Proto Time(int64_t seconds);
// Returns the first fields of ObjectMeta, up to the creation time.
Proto Meta(const Identity& id, int64_t generation = 0, std::string_view generate_name = "");
// Returns ObjectMeta's field for a controlling owner.
Proto Owner(std::string_view api_version, std::string_view kind, const Identity& owner);
// Returns ObjectMeta's field for one entry of managedFields. `fields` lists members of a field set.
Proto Managed(std::string_view manager,
              std::string_view api_version,
              int64_t time,
              std::string_view fields,
              std::string_view subresource = "");
// Returns an ObjectReference to a pod.
Proto PodReference(const Identity& pod);
// Returns a map field whose values are Quantity messages.
Proto Quantities(uint32_t field, const StringMap& amounts);

// The following functions return members of a field set, which is the JSON in managedFields. Each
// member ends with a comma, so that members can be concatenated.

// Returns `"f:NAME":{},` for each of the space-separated `names`. The name "." stays as it is.
std::string Leaves(std::string_view names);
// Returns `"f:NAME":{MEMBERS},`.
std::string Branch(std::string_view name, std::string_view members);
// Returns the member for the list element whose field `key` has the string `value`.
std::string Element(std::string_view key, std::string_view value, std::string_view members);
// Returns the member for a map and all of its keys.
std::string MapFields(std::string_view name, const StringMap& entries);
// Returns the member for the reference to `owner`.
std::string OwnerFields(const Identity& owner);

}  // namespace mainstay::bench
