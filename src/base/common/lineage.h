// A cluster's "lineage" is its unbroken sequence of committed writes. Every bootstrap, restore and
// --force-new-cluster starts a new lineage with a new ID.
//
// The cluster ID cannot tell lineages apart, because it is computed from the flags. A restored
// cluster can have the same cluster ID as the original, and all clusters that use the default flags
// share one cluster ID.
//
// Stored formats, the peer protocol, metrics and JSON output call a lineage a "history".
//
// Sources     docs/backups/lineages.md, and decision D100.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

namespace mainstay {

// How a cluster's lineage began.
enum class LineageStart : uint8_t {
  // The start is unknown, because the data was first written by etcd.
  kInherited,
  kBootstrapped,
  kRestored,
  kForced,  // A member was started with --force-new-cluster.
};

// Returns "inherited", "bootstrapped", "restored" or "forced". These names are stored on disk.
constexpr std::string_view NameOf(LineageStart start) {
  constexpr std::string_view kNames[] = {"inherited", "bootstrapped", "restored", "forced"};
  return kNames[static_cast<size_t>(start)];
}

// Identifies a lineage, and describes how it began.
struct Lineage {
  // The ID is the same on all members, and is printed as 16 hex digits. It is 0 until this member
  // has learned it.
  uint64_t id = 0;
  // After a restore or --force-new-cluster, the `id` of the cluster that the data came from. The
  // value is 0 if there was no such cluster or its `id` is unknown.
  uint64_t parent = 0;
  LineageStart start = LineageStart::kInherited;
  // The store's revision when the lineage began, or 0 if unknown. After a restore, the revision
  // includes the increase from --bump-revision.
  int64_t first_revision = 0;
  // Describes the data that the cluster started from, such as the revision and checksum of a
  // restored snapshot. Empty if unknown. Until the members have agreed on a lineage ID (`id`), they
  // compare this text instead, to check that they all started from the same data.
  std::string origin{};
  // When the lineage got its ID, in milliseconds since the Unix epoch, or 0 if unknown. Each
  // initial member reads its own clock, so the value can differ a little between members.
  int64_t began_ms = 0;
  // True if the operator has named this lineage the winner over a cluster that is still serving.
  bool despite_quorum = false;

  friend bool operator==(const Lineage&, const Lineage&) = default;
};

}  // namespace mainstay
