// What etcd 3.5 and 3.6 still use of the v2 API: the members and the cluster version as a JSON tree
// in each Raft snapshot, and two kinds of request that 3.5 writes into the log.
//
// Threads  Pure functions; any.
// Sources  etcd 3.5: server/etcdserver/apply_v2.go, server/etcdserver/api/membership/store.go.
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

namespace mainstay::server {

inline constexpr Version kEtcd35{3, 5};  // the last one that writes v2 requests
inline constexpr Version kEtcd36{3, 6};  // the last one that reads them, and the v2 store

// The data of a Raft snapshot. etcd 3.5 takes its members from it, and not from the database.
std::string EncodeV2Store(const membership::View& cluster);
// Returns the members, the removed members and the cluster version. Adds the paths of the keys that
// v2 clients have stored to `client_keys`. FailedPrecondition if the tree is larger than 16 MiB;
// DataLoss if it is malformed.
StatusOr<membership::View> DecodeV2Store(std::string_view json, std::set<std::string>* client_keys);

struct V2Request {
  enum class Kind : uint8_t {
    kNone,        // not a well-formed v2 request
    kTranslated,  // member attributes, the cluster version, or a request that stores nothing
    kClientData,  // stores a key of a v2 client
  };
  Kind kind = Kind::kNone;
  Buffer translation{};  // kTranslated: an InternalRaftRequest with the same id and effect
  std::string path{};    // kClientData: the key. Otherwise what `removes` refers to.
  // What a DELETE removes for certain. One with a condition may have failed, so it removes nothing.
  enum class Removes : uint8_t { kNothing, kKey, kTree } removes = Removes::kNothing;
};
// `data` is the payload of a normal entry. Any other request is recognised by its first byte.
V2Request ReadV2Request(std::string_view data);
// DecodeEntry() that also translates v2 requests. False for the write of a v2 client.
bool DecodeAnyEntry(std::string_view data, DecodedEntry* out);

}  // namespace mainstay::server
