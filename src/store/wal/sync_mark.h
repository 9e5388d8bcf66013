// Sync marks: two small files outside the log that say how far it went. Without them a log that
// lost its end looks like one that ends there.
//
//   log.newest   Replaced and synced when a segment begins, and at every start.
//   log.synced   Overwritten after each sync of the log, before anything is acknowledged, and never
//                synced itself. It survives a kill; after a power cut it may be out of date.
//
// Threads  The log writer's.
// Errors   A mark that cannot be read or fails its checksum is logged and counts as absent.
// Sources  docs/on-disk-format.md, "Sync marks".
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "base/common/types.h"
#include "base/env/file_system.h"

namespace mainstay::wal {

inline constexpr char kNewestMarkFile[] = "/log.newest";
inline constexpr char kSyncedMarkFile[] = "/log.synced";

// Whose log it is.
struct Metadata {
  MemberId member;
  ClusterId cluster;
  // Drawn when the member's directory is made, since equal flags give equal member and cluster ids.
  // 0 in a log that etcd or format 1 began.
  uint64_t instance = 0;
  std::string ToString() const;
  friend bool operator==(const Metadata&, const Metadata&) = default;
};

struct SyncMark {
  Metadata metadata;
  uint64_t sequence = 0;  // of the segment
  Index first;            // in the segment's name
  uint64_t offset = 0;    // everything before it is durable
  // The state of a reader that has reached `offset`.
  uint32_t crc = 0;
  Index last;
  Term term;
};

// Always the same length, less than a sector.
std::string EncodeSyncMark(const SyncMark& mark);
// The further one of the two marks in `dir`; nothing if `dir` is empty or holds none.
// A mark that fails with a transient disk error is skipped too, and `*error` gets that error.
std::optional<SyncMark> ReadSyncMark(FileSystem& fs,
                                     const std::string& dir,
                                     Status* error = nullptr);

}  // namespace mainstay::wal
