#include "member/datadir/request_mark.h"

#include "member/datadir/etcd_v2.h"

namespace mainstay::member {

RequestMark MarkOf(Index index, const EntryHeader& header) {
  constexpr uint64_t kTagMask = (uint64_t{1} << 48) - 1;
  // The ID alone could repeat in a process that has resumed from a snapshot of its memory.
  return {index, (header.id + static_cast<uint64_t>(header.wall_time_ns)) & kTagMask};
}

std::optional<RequestMark> MarkOf(const raft::Entry& entry) {
  DecodedEntry decoded;
  if (entry.is_conf_change() || !DecodeAnyEntry(entry.data.view(), &decoded)) {
    return std::nullopt;
  }
  return MarkOf(entry.index, decoded.header);
}

}  // namespace mainstay::member
