// A cluster's "history" is its unbroken sequence of committed writes. Every bootstrap, restore and
// --force-new-cluster starts a new history with a new ID.
//
// The cluster ID cannot tell histories apart, because it is computed from the flags. A restored
// cluster can have the same cluster ID as the original, and all clusters that use the default flags
// share one cluster ID.
//
// Sources     docs/backups/histories.md, and decision D100.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

namespace mainstay {

// The event that started a cluster's history, that is, its current unbroken sequence of writes.
enum class HistoryStart : uint8_t {
  // The cluster's data was first written by etcd, or by a version of Mainstay without history IDs.
  kInherited,
  kBootstrapped,
  kRestored,
  kForced,  // A member was started with --force-new-cluster.
};

// Returns "inherited", "bootstrapped", "restored" or "forced". These names are stored on disk.
constexpr std::string_view NameOf(HistoryStart start) {
  constexpr std::string_view kNames[] = {"inherited", "bootstrapped", "restored", "forced"};
  return kNames[static_cast<size_t>(start)];
}

// Identifies a cluster's history: the unbroken sequence of committed writes since the cluster's
// last bootstrap, restore or --force-new-cluster.
struct History {
  // The history ID, which is the same on all members and is printed as 16 hex digits. It is 0 if
  // the member does not know it yet.
  uint64_t id = 0;
  // The history ID that the data had before the restore or --force-new-cluster that started this
  // history. It is 0 if there is none or if it is unknown.
  uint64_t parent = 0;
  HistoryStart start = HistoryStart::kInherited;
  // The store's revision when this history began. After a restore, this includes the amount given
  // with --bump-revision. It is 0 if unknown.
  int64_t first_revision = 0;
  // A text that identifies the data from which this history started, such as the revision and
  // checksum of a restored snapshot. Members that do not know the history ID yet compare this text
  // to check that they started from the same data. It is empty if unknown.
  std::string origin{};

  friend bool operator==(const History&, const History&) = default;
};

}  // namespace mainstay
