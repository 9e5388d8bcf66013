// A Target says what the chosen action has changed. It has facts about the past, and no decisions.
// find/ builds it, write/saved_plan.h keeps it for a later run, and plan/ compares it with the cluster.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "history/value_file.h"
#include "undo/reasons.h"

namespace mainstay::undo {

namespace pb = ::etcdserverpb;
using history::Selection;
using history::ValueFile;
using history::Version;

// What the operator asks for.
enum class Scope : uint8_t {
  kEntries,      // The fields that some entries have changed, unless they were changed again.
  kNamespaceAt,  // A namespace as it was at a moment, whoever has changed it since.
  kKeyAt,        // The same for one key that still exists.
  kMissing,      // Deleted keys. Those that exist stay as they are.
};

// How far the runs of a saved plan have come with an item. The values are those in its file.
enum class Progress : char { kPending = '-', kReplacing = '>', kDone = '+', kDisplaced = '!' };

// One key that the action has changed. Its values are in a ValueFile.
struct Item {
  bool is_deleted() const { return before.exists() && !after.exists(); }

  std::string key{};
  // What the action has found and left. `before` is absent for a creation, and `after` for a deletion.
  Version before{}, after{};
  Reason objection = Reason::kNone;  // Why the search advises against bringing it back.
  int64_t revision = 0;    // The action's last write to it, or 0 if that is Target::revision.
  std::string cause{};     // For a part of a cascade, the key whose deletion has taken it along.
  bool has_owned = false;  // True if other objects may have named it as their owner.
  // find/later.h sets these two.
  Version last{};  // Its last version before it began to terminate, if that is known.
  bool is_deleted_later = false;  // True if someone has created the key again, and deleted it.
  Progress progress = Progress::kPending;
};

// The revisions of an entry.
struct Revisions {
  bool operator==(const Revisions& other) const = default;

  int64_t first = 0, last = 0;
};

// A write within the chosen revisions that belongs to another entry.
struct Nearby {
  std::string key{};
  int64_t revision = 0;
  bool is_delete = false;
};

struct Target {
  Scope scope = Scope::kMissing;
  std::vector<Item> items{};
  int64_t revision = 0;    // The last revision before the action, or the chosen one.
  size_t era = 0;          // The era of `revision`. See history/backups.h.
  int64_t deleted_ms = 0;  // When the deletion began, or 0 if that is unknown.
  std::string source{};    // Where the values come from, such as "the store's history".
  bool chosen = false;     // True if the operator has chosen the moment.
  // If it is set, the items are all objects of that namespace, including those of controllers.
  std::string whole_namespace{};
  std::vector<Notice> notices{};
  std::vector<Nearby> nearby{};
  bool has_gap_since = false;  // True if writes after the action may be unknown.
  bool resumed = false;        // True if an earlier run has saved this.
  // True if a compaction has deleted the old values, or may do so to make room for them.
  bool costs_history = false;
  std::string choice{};  // The caller's description of the moment and the source.
};

}  // namespace mainstay::undo
