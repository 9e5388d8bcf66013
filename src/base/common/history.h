// The identity of a history: one unbroken sequence of committed writes.
//
// The cluster ID does not identify a history. It follows from the flags, so a restored cluster and
// its old self share one, and so do all clusters that were started with default flags. Each
// bootstrap, restore and start with --force-new-cluster therefore begins a history with a new ID.
//
// Sources  docs/histories.md; docs/decisions.md, D100.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

namespace mainstay {

// How a history began.
enum class HistoryStart : uint8_t {
  // It began under etcd, or under a version of Mainstay without history IDs.
  kInherited,
  kBootstrapped,
  kRestored,
  kForced,  // with --force-new-cluster
};

// Returns "inherited", "bootstrapped", "restored" or "forced". These names are stored on disk.
constexpr std::string_view NameOf(HistoryStart start) {
  constexpr std::string_view kNames[] = {"inherited", "bootstrapped", "restored", "forced"};
  return kNames[static_cast<size_t>(start)];
}

// What a member knows about the history that it belongs to.
struct History {
  // Equal on all members, and shown as 16 hex digits. 0 means that the member does not know it yet.
  uint64_t id = 0;
  // The ID of the history that this one was restored or forced from. 0 means none or unknown.
  uint64_t parent = 0;
  HistoryStart start = HistoryStart::kInherited;
  // No store of this history has a lower revision. For a restore, it includes --bump-revision.
  // 0 means unknown.
  int64_t first_revision = 0;
  // Describes the state before the first Raft entry, such as a snapshot's revision and checksum.
  // Members compare it until they have the ID. Empty means unknown.
  std::string origin{};

  friend bool operator==(const History&, const History&) = default;
};

}  // namespace mainstay
