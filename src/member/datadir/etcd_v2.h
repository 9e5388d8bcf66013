// Supports the remnants of the v2 API that etcd still uses internally. Each of its Raft snapshots
// contains the "v2 store", a JSON tree with the members and the cluster version. Even etcd 3.7
// writes it, for the sake of older versions. etcd 3.5 also writes member attributes and the cluster
// version to the Raft log as v2 requests.
//
// Threads     All functions are thread-safe.
// Sources     etcd 3.5, server/etcdserver/apply_v2.go and
//             server/etcdserver/api/membership/store.go.
#pragma once

#include <cstdint>
#include <set>
#include <string>
#include <string_view>

#include "base/common/buffer.h"
#include "base/common/status.h"
#include "member/request/entry_codec.h"
#include "member/state/version.h"
#include "store/membership/cluster.h"

namespace mainstay::member {

inline constexpr Version kEtcd35{3, 5};  // The last version that writes v2 requests.
// The last version that reads v2 requests and the v2 store.
inline constexpr Version kEtcd36{3, 6};

// Encodes `cluster` as the JSON of etcd's v2 store, which goes into the data field of a Raft
// snapshot. etcd 3.5 reads the membership from the v2 store and not from its database.
std::string EncodeV2Store(const membership::View& cluster);
// Parses a v2 store and returns its members, removed members and cluster version. Adds the paths of
// all keys stored by v2 clients to `client_keys`. Returns FailedPrecondition if the JSON is larger
// than 16 MiB, and DataLoss if it is malformed.
StatusOr<membership::View> DecodeV2Store(std::string_view json, std::set<std::string>* client_keys);

// The meaning of a v2 request in the Raft log.
struct V2Request {
  enum class Kind : uint8_t {
    kNone,  // The entry is not a well-formed v2 request.
    // The request has a v3 equivalent: it sets member attributes or the cluster version, or it is a
    // no-op.
    kTranslated,
    kClientData,  // The request stores a key for a v2 client.
  };
  Kind kind = Kind::kNone;
  // For kTranslated: the equivalent v3 entry, an encoded InternalRaftRequest with the same request
  // ID.
  Buffer translation{};
  // The v2 key that the request writes or deletes.
  std::string path{};
  // What the request deletes: nothing, the key `path`, or the whole tree below `path`. A
  // conditional DELETE is reported as kNothing, because its condition may have failed.
  enum class Removes : uint8_t { kNothing, kKey, kTree } removes = Removes::kNothing;
};
// Determines whether `data`, the payload of a normal Raft entry, is a v2 request and what it does.
// The call is cheap for a v3 request, because the first byte normally rules out v2.
V2Request ReadV2Request(std::string_view data);
// Like DecodeEntry(), but also accepts etcd's internal v2 requests, which it translates to v3.
// Returns false for a key write by a v2 client, which has no v3 equivalent.
bool DecodeAnyEntry(std::string_view data, DecodedEntry* out);

}  // namespace mainstay::member
