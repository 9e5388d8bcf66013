// Reads and writes the file member/history, which records the history that a data directory belongs
// to. A history is one unbroken sequence of committed writes, and a restore starts a new one. See
// member/repair/history_guard.h.
//
// Threads     All functions run on the caller's thread. Those that take a FileSystem do disk I/O.
// Sources     "History" in docs/internals/on-disk-format.md.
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
// A file that describes where the member's data came from (History::origin). Only version 0.1.0
// wrote this file, but later versions still read it.
inline constexpr char kOriginFile[] = "/origin";

struct StoredHistory {
  History history;
  // True if this member was restored from a snapshot and has not served clients since. The flag
  // helps to detect a peer that the operator forgot to restore. That peer's old membership data
  // says that this member has served clients, whereas a restored peer's data would not.
  bool unused = false;

  friend bool operator==(const StoredHistory&, const StoredHistory&) = default;
};

// Returns the History for an initial member of a new, empty cluster. Its `id` is still 0, and is
// assigned later from HistoryIdOfEntry().
History BootstrappedHistory();

// Returns the nonzero ID that identifies the data of a new or restored cluster (History::id). The
// ID is a hash of `entry`, the payload of the first Raft entry in which any member publishes its
// client URLs. All members apply that same entry, so they derive the same ID. Different clusters
// get different IDs, because the entry contains a member ID and a wall-clock time.
uint64_t HistoryIdOfEntry(std::string_view entry);

// Encodes `history`, the description of where a cluster's data came from, as one line of JSON. The
// line is stored in the file member/history and is sent to peers.
std::string HistoryToJson(const History& history);
// Parses the result of HistoryToJson(), ignoring unknown fields. Returns nullopt if `json` is
// malformed.
std::optional<History> HistoryFromJson(const Json& json);

// Reads the file member/history, which records where the cluster's data came from. Returns nullopt
// if the file is absent, and an error if it cannot be read. A file with a wrong checksum is logged
// and treated as absent, because peers can supply its contents again.
StatusOr<std::optional<StoredHistory>> ReadHistory(FileSystem& files,
                                                   const std::string& member_dir);
// Atomically replaces the file member/history, which records where the cluster's data came from.
// The file is durable when this returns OK.
Status WriteHistory(FileSystem& files, const std::string& member_dir, const StoredHistory& stored);

// Returns the text of the file member/origin, in which Mainstay 0.1.0 described where the member's
// data came from. Returns an empty string if the file is absent or unusable.
std::string ReadOrigin(FileSystem& files, const std::string& member_dir);

}  // namespace mainstay::server
