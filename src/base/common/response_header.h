// The header that begins most of etcd's responses, and its protobuf encoder. The RPC handlers and
// the watch hub both use it.
//
// Sources     etcdserverpb.ResponseHeader in proto/etcdserverpb/rpc.proto.
#pragma once

#include <cstddef>
#include <cstdint>

#include "base/common/coding.h"
#include "base/common/field_numbers.h"
#include "base/common/types.h"

namespace mainstay {

struct ResponseHeader {
  enum FieldNumber : uint8_t { kClusterId = 1, kMemberId = 2, kRevision = 3, kRaftTerm = 4 };

  ClusterId cluster_id = {};
  MemberId member_id = {};
  int64_t revision = 0;
  uint64_t raft_term = 0;  // The term of the last applied entry.

  // Calls `visit(uint32_t number, uint64_t value)` for each field, in the order of the numbers.
  template <class Visit>
  void ForEachField(Visit visit) const {
    visit(kClusterId, cluster_id.value());
    visit(kMemberId, member_id.value());
    visit(kRevision, static_cast<uint64_t>(revision));
    visit(kRaftTerm, raft_term);
  }
};

// The size of a header's tag and length. One byte holds the length, even if each field is maximal.
inline constexpr size_t kHeaderPrefixBytes = 2;
inline constexpr size_t kHeaderFieldBytesMax = kHeaderPrefixBytes + 127;

// Returns the encoded size of a response's header field, including its tag and length. An empty
// header is encoded too, so the result is never 0.
inline size_t HeaderFieldSize(const ResponseHeader& header) {
  size_t size = kHeaderPrefixBytes;
  header.ForEachField(
      [&size](uint32_t number, uint64_t value) { size += VarintFieldSize(number, value); });
  return size;
}

// Writes the HeaderFieldSize() bytes of a response's header field at `at`, and returns their end.
inline char* PutHeaderField(char* at, const ResponseHeader& header) {
  char* end = at + kHeaderPrefixBytes;
  header.ForEachField(
      [&end](uint32_t number, uint64_t value) { end = PutVarintField(end, number, value); });
  PutBytesHead(at, field::response::kHeader, static_cast<size_t>(end - at) - kHeaderPrefixBytes);
  return end;
}

}  // namespace mainstay
