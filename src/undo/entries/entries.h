// Groups writes into entries. An entry holds the writes of one action, such as one `kubectl apply`,
// and what controllers have written in response.
//
// The store does not know which command caused a write, so the groups are inferred. Nearness in time
// never joins two writes by itself, because other people work at the same time. They need evidence:
//
// - One request has made both.
// - They have one manager, one namespace, and no differing application.
// - They belong to one operation on a Helm release.
// - One has deleted the namespace, the definition or the owner of the other, or has made its owner
//   adopt it. A controller's write is a consequence of the entry that has last changed its owner.
// - An unreadable object names no manager, so it needs a link by its name. See unreadable.cc.
// - An entry is an undo if its objects say so, or if only a direct write can explain them.
//
// Threads     All functions are thread-safe.
// Sources     docs/history.md and decision D183.
#pragma once

#include <chrono>
#include <cstddef>
#include <optional>
#include <span>
#include <vector>

#include "undo/entries/object_write.h"
#include "undo/target.h"

namespace mainstay::undo {

inline constexpr std::chrono::seconds kEntryGap{2};

struct WriteGroup {
  // Both are positions in the writes that were grouped, in ascending order.
  std::vector<size_t> actions{}, consequences{};
  size_t last = 0;  // The position of the last write that is an action, or evidence for one.
  bool is_undo = false;
  // False for an undo whose writes name several tools, so that they cannot be found again.
  bool can_be_named = true;
  bool may_be_cut = false;        // True if a compaction may hide its first writes.
  bool is_written_again = false;  // True if a later entry has written to its keys or namespaces.
  // These are positions among the groups.
  std::optional<size_t> undoes{};     // The entry of which this undo has reversed the most.
  std::optional<size_t> undone_by{};  // The undo that has completed its reversal.
  // The first of the entries that follow each other without a pause, and may be one tool's.
  size_t burst = 0;
};

// Returns the entries of `writes`, in the order in which they began. `writes` has the oldest first.
std::vector<WriteGroup> GroupWrites(std::span<const ObjectWrite> writes);

// The entries in a range of revisions that the operator has named.
struct NamedEntry {
  std::vector<size_t> actions{};     // Positions in the writes, in ascending order.
  std::vector<WriteGroup> others{};  // The entries that are left alone.
  bool is_one_entry = false;         // False if the range is wider than its first entry.
};
// Returns the entry that begins with writes[0], or nullopt if that write is no action. If the entry
// does not reach the last of `writes`, the operator has chosen a wider range. The result then has all
// entries of the same tool: those in its namespace if they reach that far, and otherwise all. A
// delete names no tool, so a range that begins with an entry of deletes has only such entries.
std::optional<NamedEntry> FindNamedEntry(std::span<const ObjectWrite> writes);

// Returns the ranges in which FindNamedEntry() finds the actions of `group`, and no other write. That
// is the entry's own range, unless its writes group differently without those that precede it.
std::vector<Revisions> RangesOf(std::span<const ObjectWrite> writes, const WriteGroup& group);

// Returns the positions of the deletes that may belong to the entry of deletes `group`, although they
// have joined the entry of a tool that manages their objects. Leaves out objects that have come back.
// `groups` are all entries of `writes`.
std::vector<size_t> FindStrayDeletes(std::span<const ObjectWrite> writes,
                                     std::span<const WriteGroup> groups,
                                     const WriteGroup& group);

// The passes of GroupWrites(), each in a file of its own.

// Groups the writes, without relating the groups to each other.
std::vector<WriteGroup> GroupActions(std::span<const ObjectWrite> writes);

// Merges each group of one unreadable object into the entry that has evidence for it.
void JoinUnreadable(std::span<const ObjectWrite> writes, std::vector<WriteGroup>& groups);
// Finds out which entries have been undone, and which are written again.
void LinkUndos(std::span<const ObjectWrite> writes, std::vector<WriteGroup>& groups);

}  // namespace mainstay::undo
