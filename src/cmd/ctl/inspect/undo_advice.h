// The commands with which `history` and the console offer to undo a write. The planner judges each
// before it is printed.
#pragma once

#include <string>
#include <vector>

#include "history/cluster.h"
#include "proto/mainstay/history.pb.h"
#include "undo/entries/suggestion.h"

namespace mainstay::cmd {

// Returns true if an operator may want to undo `write`, and a command line can name its key.
bool DeservesUndoCommand(const kube::Layout& layout, const KeyRevision& write);
// Returns the command that undoes `write` without connection flags. `write` must have its key.
// `ends_early` says that the key may have later writes.
std::string UndoCommandOf(const kube::Layout& layout, const KeyRevision& write, bool ends_early);
// Returns false if that command would refuse to revert `write`, which has its previous version.
bool CanRevert(const history::Cluster& cluster,
               const kube::Layout& layout,
               const mvccpb::Event& write);

// Sets the command and the advice of `entry` from what the planner would do. `ranges` is the value of
// --entry, and `space` is the namespace that the list is limited to. `flags` select the cluster and the
// lineage in a command that only the advice shows. `is_built_on` is WriteGroup::is_written_again.
void AdviseOnEntry(const kube::Layout& layout,
                   const std::string& ranges,
                   const std::string& space,
                   const std::string& flags,
                   const undo::Suggestion& suggestion,
                   bool is_built_on,
                   ChangeEntry& entry);

}  // namespace mainstay::cmd
