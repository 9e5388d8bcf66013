#include "cmd/ctl/inspect/undo_advice.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/common/go_text.h"
#include "base/common/text.h"
#include "cmd/ctl/admin_output.h"
#include "cmd/ctl/inspect/entry_list.h"
#include "cmd/ctl/inspect/object_key.h"
#include "cmd/ctl/undo/sentences.h"
#include "kube/kinds.h"

namespace mainstay::cmd {
namespace {

constexpr size_t kExcludedKeysMax = 5;

}  // namespace

bool DeservesUndoCommand(const kube::Layout& layout, const KeyRevision& write) {
  const std::string& key = write.key();
  const std::string resource = layout.ResourceOf(key);
  const kube::Kind& kind = kube::KindOf(resource);
  // A revert of only Helm's record would block the next upgrade.
  const bool is_helm_record = key.find("/sh.helm.release.") != std::string::npos;
  const bool is_routine = is_helm_record || write.cause().starts_with("lease") ||
                          kind.is(kube::Kind::Nature::kDerived) ||
                          kind.is(kube::Kind::Nature::kBusy);
  return !is_routine && write.version() != 1 && write.summary() != kUnknownChange &&
         CanBeTyped(key);
}

std::string UndoCommandOf(const kube::Layout& layout, const KeyRevision& write, bool ends_early) {
  const std::string& key = write.key();
  const std::string at = fmt::format(" --at {}", write.revision() - 1);
  std::string command =
      !write.deleted() ? "revert " + ArgumentsFor(layout, key, TypedWord) + at
      : layout.ResourceOf(key) == "namespaces"
          ? "undelete -n " + TypedWord(key.substr(key.rfind('/') + 1))
          : "undelete " + ArgumentsFor(layout, key, TypedWord) + (ends_early ? at : "");
  if (!write.lineage().empty()) {
    command += (command.ends_with(at) ? "" : at) + " --lineage=" + write.lineage();
  }
  return "mainstayctl " + command;
}

bool CanRevert(const history::Cluster& cluster,
               const kube::Layout& layout,
               const mvccpb::Event& write) {
  const StatusOr<undo::Suggestion> suggestion =
      undo::Suggest(cluster, layout, undo::Scope::kKeyAt, {{&write}});
  return !suggestion.ok() || suggestion->refused.empty();  // The command itself reports the error.
}

void AdviseOnEntry(const kube::Layout& layout,
                   const std::string& ranges,
                   const std::string& space,
                   const std::string& flags,
                   const undo::Suggestion& suggestion,
                   bool is_built_on,
                   ChangeEntry& entry) {
  std::string command =
      "mainstayctl revert --entry " + ranges + (space.empty() ? "" : " -n " + TypedWord(space));
  const std::string refusal =
      suggestion.refused.empty()
          ? ""
          : EscapedText(
                fmt::format("`revert` refuses {}: {}. Its plan says what to do instead.",
                            ArgumentsFor(layout, suggestion.refused[0]),
                            ReasonText({layout, undo::Scope::kEntries, entry.first_revision() - 1},
                                       suggestion.first_refusal)));
  const bool only_creates = std::ranges::all_of(
      entry.writes(), [](const KeyRevision& write) { return write.summary() == "created"; });
  if (suggestion.returned == 0 && (suggestion.created == 0 || is_built_on)) {
    // An entry that has installed something that is in use now is not offered. Its undo would be an accident.
    entry.set_advice(!refusal.empty() ? refusal
                     : suggestion.created > 0 || (only_creates && suggestion.changed_later > 0)
                         ? "Later entries build on this one, so it has no command."
                     : suggestion.changed_later > 0
                         ? fmt::format("Later writes have replaced this change. To overwrite them, "
                                       "use `{}{} --include all`.",
                                       command, flags)
                         : "");
    return;
  }
  std::vector<std::string> advice;
  if (suggestion.created > 0 &&
      (suggestion.returned == 0 || entry.is_undo() || suggestion.releases_adopted)) {
    command += " --delete-created";
  } else if (suggestion.created > 0) {
    advice.push_back(fmt::format("To also delete the {} that it created, add --delete-created.",
                                 Counted(suggestion.created, "object")));
  }
  for (size_t i = 0; suggestion.refused.size() <= kExcludedKeysMax && i < suggestion.refused.size();
       ++i) {
    command += " --exclude=" + TypedWord(suggestion.refused[i]);
  }
  if (!refusal.empty()) {
    advice.push_back(refusal);
  }
  entry.set_command(command);
  entry.set_advice(Join(advice, " "));
}

}  // namespace mainstay::cmd
