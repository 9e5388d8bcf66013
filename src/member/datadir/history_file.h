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
// Version 0.1.0 wrote History::origin into this file. Later versions only read it.
inline constexpr char kOriginFile[] = "/origin";

struct StoredHistory {
  History history;
  // True for a restored member that has never proposed its client URLs. A peer that has seen this
  // member serve clients must therefore belong to another history.
  bool unused = false;

  friend bool operator==(const StoredHistory&, const StoredHistory&) = default;
};

// Returns the history of an initial member of a new, empty cluster. The history has no ID yet.
History BootstrappedHistory();

// Returns the ID of a bootstrapped or restored history. `entry` is the payload of the first Raft
// entry in which a member publishes its client URLs. It is the same on all members, and it is
// unique because it contains the proposer's member ID and wall time. The result is never 0.
uint64_t HistoryIdOfEntry(std::string_view entry);

// Encodes `history` as one line of JSON, for the history file and for the peer protocol.
std::string HistoryToJson(const History& history);
// Parses the result of HistoryToJson(), ignoring unknown fields. Returns nullopt if it is
// malformed.
std::optional<History> HistoryFromJson(const Json& json);

// Reads the history file, or returns nullopt if it is absent. A file with a wrong checksum is
// logged and treated as absent, because the other members know the history too. Returns the file
// system's error if the file cannot be read.
StatusOr<std::optional<StoredHistory>> ReadHistory(FileSystem& files,
                                                   const std::string& member_dir);
// Replaces the history file atomically. The file is durable when this returns OK.
Status WriteHistory(FileSystem& files, const std::string& member_dir, const StoredHistory& stored);

// Returns the text of kOriginFile, or an empty string if that file is absent or unusable.
std::string ReadOrigin(FileSystem& files, const std::string& member_dir);

}  // namespace mainstay::server
