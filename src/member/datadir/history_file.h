// The file member/history, which records the history that a data directory belongs to.
//
// Threads  The caller's. Reading and writing wait for the disk.
// Sources  docs/on-disk-format.md, "History".
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "base/common/history.h"
#include "base/common/json.h"
#include "base/common/status.h"
#include "base/env/file_system.h"

namespace mainstay::server {

inline constexpr char kHistoryFile[] = "/history";
// Version 0.1.0 wrote History::origin into this file. It is only read.
inline constexpr char kOriginFile[] = "/origin";

struct StoredHistory {
  History history;
  // True for a restored member that has never proposed its client URLs. No member of its own
  // history can have seen it serve.
  bool unused = false;

  friend bool operator==(const StoredHistory&, const StoredHistory&) = default;
};

// The history of an initial member of a new, empty cluster. It has no ID yet.
History BootstrappedHistory();

// Returns the ID of a bootstrapped or restored history. `entry` is the payload of the first Raft
// entry in which a member publishes its client URLs. It is the same on all members, and it is
// unique because it contains the proposer's member ID and wall time. The result is never 0.
uint64_t HistoryIdOfEntry(std::string_view entry);

// Returns one line of JSON, for the file and for the peer protocol.
std::string HistoryToJson(const History& history);
// Returns nullopt if `json` is not what HistoryToJson() writes. Unknown fields are ignored.
std::optional<History> HistoryFromJson(const Json& json);

// Returns nullopt if the file is absent. A file with a wrong checksum is logged and counts as
// absent, because the other members know the history too. Returns the file system's error if the
// file cannot be read.
StatusOr<std::optional<StoredHistory>> ReadHistory(FileSystem& files,
                                                   const std::string& member_dir);
// Replaces the file atomically. It is durable when the call returns OK.
Status WriteHistory(FileSystem& files, const std::string& member_dir, const StoredHistory& stored);

// Returns the text of kOriginFile, or an empty string if that file is absent or unusable.
std::string ReadOrigin(FileSystem& files, const std::string& member_dir);

}  // namespace mainstay::server
