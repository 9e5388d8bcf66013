// The payload of a normal log entry: etcdserverpb.InternalRaftRequest around one request in
// canonical form, put together and taken apart by hand, because every write passes here twice.
//
// Threads  Pure functions; any.
// Sources  docs/on-disk-format.md; fields >= 20000 are ours and unknown to etcd, which skips them.
#pragma once

#include <cstdint>
#include <string_view>

#include "base/common/buffer.h"
#include "base/wire/schema.h"

namespace mainstay::server {

struct EntryHeader {
  uint64_t id = 0;  // of the request; waiters are found by it
  std::string_view username = {};
  uint64_t auth_revision = 0;
  std::string_view client_address = {};
  int64_t wall_time_ns = 0;
  uint64_t proposer = 0;
};

// One entry: `request` under field `kind`. An empty request is written too, since the presence of
// the field says which call it is.
Buffer EncodeEntry(const EntryHeader& header, uint32_t kind, std::string_view request);

// How many bytes EncodeEntry() would give.
size_t EncodedEntrySize(const EntryHeader& header, uint32_t kind, std::string_view request);

struct DecodedEntry {
  EntryHeader header;
  uint32_t kind = 0;              // the request's field number
  std::string_view request = {};  // in canonical form; points into the input or into `rewritten`
  // False for a request that other members may apply but this version cannot: its kind is unknown,
  // or it nests deeper than wire::kDepthMax.
  bool supported = true;
  Buffer rewritten = {};
};

// Finds the request that etcd would apply. An entry that an older Mainstay proposed keeps the
// meaning it had there. False if `data` is malformed or holds no request.
bool DecodeEntry(std::string_view data, DecodedEntry* out);

// The schema of etcdserverpb.InternalRaftRequest.
const wire::Schema& EntrySchema();

// header.id alone; 0 if absent or malformed.
uint64_t PeekRequestId(std::string_view data);

}  // namespace mainstay::server
