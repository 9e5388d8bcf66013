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
// Version 0.1.0 stored History::origin, the description of where the data came from, in this
// separate file. Later versions read the file but do not write it.
inline constexpr char kOriginFile[] = "/origin";

struct StoredHistory {
  History history;
  // True if this member was restored from a snapshot and has not yet published its client URLs, so
  // it has never served clients. If a peer remembers this member serving clients, that peer must
  // still belong to the cluster from before the restore.
  bool unused = false;

  friend bool operator==(const StoredHistory&, const StoredHistory&) = default;
};

// Returns the History for an initial member of a new, empty cluster. Its ID is still 0, and is
// assigned later by HistoryIdOfEntry().
History BootstrappedHistory();

// Derives the history ID of a new or restored cluster by hashing `entry`. The result is never 0.
// `entry` is the payload of the cluster's first Raft entry that publishes a member's client URLs.
// All members apply that same entry, so they derive the same ID. Different clusters get different
// IDs, because the entry contains a member ID and a wall-clock time.
uint64_t HistoryIdOfEntry(std::string_view entry);

// Encodes `history` as one line of JSON, for the history file and for the peer protocol.
std::string HistoryToJson(const History& history);
// Parses the result of HistoryToJson(), ignoring unknown fields. Returns nullopt if it is
// malformed.
std::optional<History> HistoryFromJson(const Json& json);

// Reads the history file, or returns nullopt if it is absent. A file with a wrong checksum is
// logged and treated as absent, because the member can get the history ID from its peers again.
// Returns the file system's error if the file cannot be read.
StatusOr<std::optional<StoredHistory>> ReadHistory(FileSystem& files,
                                                   const std::string& member_dir);
// Replaces the history file atomically. The file is durable when this returns OK.
Status WriteHistory(FileSystem& files, const std::string& member_dir, const StoredHistory& stored);

// Returns the text of kOriginFile, or an empty string if that file is absent or unusable.
std::string ReadOrigin(FileSystem& files, const std::string& member_dir);

}  // namespace mainstay::server
