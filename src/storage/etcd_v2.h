// What etcd 3.5 and 3.6 still use of the v2 API: the members and the cluster version as a JSON tree
// in each Raft snapshot, and two kinds of request that 3.5 writes into the log.
//
// Threads  Pure functions; any.
// Sources  etcd 3.5: server/etcdserver/apply_v2.go, server/etcdserver/api/membership/store.go.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "common/buffer.h"
#include "common/status.h"
#include "membership/cluster.h"
#include "request/entry_codec.h"
#include "request/version.h"

namespace mainstay::server {

inline constexpr Version kEtcd35{3, 5};  // the last one that writes v2 requests
inline constexpr Version kEtcd36{3, 6};  // the last one that reads them, and the v2 store

// The data of a Raft snapshot. etcd 3.5 takes its members from it, and not from the database.
std::string EncodeV2Store(const membership::View& cluster);
// Members, removed members and the cluster version. FailedPrecondition if the tree holds keys of
// v2 clients, unless those are skipped, or is larger than 16 MiB; DataLoss if it is malformed.
StatusOr<membership::View> DecodeV2Store(std::string_view json, bool skip_client_data = false);

struct V2Request {
  enum class Kind : uint8_t {
    kNone,        // not a well-formed v2 request
    kTranslated,  // member attributes, the cluster version, or a request that stores nothing
    kClientData,  // stores a key of a v2 client
  };
  Kind kind = Kind::kNone;
  Buffer translation{};  // kTranslated: an InternalRaftRequest with the same id and effect
  std::string path{};
};
// `data` is the payload of a normal entry. Any other request is recognised by its first byte.
V2Request ReadV2Request(std::string_view data);
// DecodeEntry() that also translates v2 requests. False for the write of a v2 client.
bool DecodeAnyEntry(std::string_view data, DecodedEntry* out);

}  // namespace mainstay::server
