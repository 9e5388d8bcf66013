// Identifies a cluster's history, which is one unbroken sequence of committed writes.
//
// The cluster ID cannot serve this purpose, because it is computed from the flags. A restored
// cluster can have the same cluster ID as the original, and so do all clusters that use the default
// flags. Every bootstrap, restore and --force-new-cluster therefore starts a history with a new ID.
//
// Sources     docs/backups/histories.md, and decision D100.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

namespace mainstay {

// How a history began.
enum class HistoryStart : uint8_t {
  // The history began under etcd, or under a version of Mainstay without history IDs.
  kInherited,
  kBootstrapped,
  kRestored,
  kForced,  // The history began with --force-new-cluster.
};

// Returns "inherited", "bootstrapped", "restored" or "forced". These names are stored on disk.
constexpr std::string_view NameOf(HistoryStart start) {
  constexpr std::string_view kNames[] = {"inherited", "bootstrapped", "restored", "forced"};
  return kNames[static_cast<size_t>(start)];
}

// What a member knows about the history that it belongs to.
struct History {
  // The history ID, which is the same on all members and is printed as 16 hex digits. It is 0 if
  // the member does not know it yet.
  uint64_t id = 0;
  // The ID of the history that this one was restored or forced from. 0 means none or unknown.
  uint64_t parent = 0;
  HistoryStart start = HistoryStart::kInherited;
  // The revision at which this history began, including any --bump-revision of a restore. It is 0
  // if unknown.
  int64_t first_revision = 0;
  // Describes the state before the first Raft entry, for example by a snapshot's revision and
  // checksum. Members that do not know the history ID yet compare this text instead. It is empty if
  // unknown.
  std::string origin{};

  friend bool operator==(const History&, const History&) = default;
};

}  // namespace mainstay
