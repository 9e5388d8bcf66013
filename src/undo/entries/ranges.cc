// Relates entries that lack the evidence to be one: those that the operator may want to undo together,
// and those that the operator has named together.
#include <algorithm>
#include <map>
#include <set>

#include "absl/strings/ascii.h"

#include "kube/content.h"
#include "undo/entries/entries.h"

namespace mainstay::undo {
namespace {

constexpr size_t kComparedEntriesMax = 64;
constexpr std::chrono::seconds kDeleteBurstGap{10};

// Who may have made the writes of an entry.
struct Origin {
  std::set<std::string> tools{};  // Those that have, or else those that manage its objects.
  std::set<std::string_view> spaces{};
  std::set<std::string_view> verbs{};  // The managers of its writes that are kubectl's.
  bool is_known = false, is_undo = false, is_unreadable = true, only_deletes = true,
       only_scales = true;
};

// Each verb of kubectl has a manager of its own, and Helm writes its records as "Helm".
std::string ToolOf(const std::string& manager) {
  return manager.starts_with("kubectl") ? "kubectl" : absl::AsciiStrToLower(manager);
}

Origin OriginOf(std::span<const ObjectWrite> writes, const WriteGroup& group) {
  Origin origin{.is_undo = group.is_undo};
  std::set<std::string> known;
  for (const size_t position : group.actions) {
    const ObjectWrite& write = writes[position];
    if (write.is_record || !write.manager.empty()) {
      known.insert(write.is_record ? "helm" : ToolOf(write.manager));
    }
    if (ToolOf(write.manager) == "kubectl") {
      origin.verbs.insert(write.manager);
    }
    for (const std::string& manager : write.managers) {
      origin.tools.insert(ToolOf(manager));
    }
    origin.spaces.insert(write.scope());
    origin.is_unreadable = origin.is_unreadable && write.opaque && !write.is_record;
    origin.only_deletes = origin.only_deletes && write.kind == ObjectWrite::Kind::kDelete;
    origin.only_scales = origin.only_scales && write.scaled_to && write.manager.empty();
  }
  origin.is_known = !known.empty();
  origin.tools = origin.is_known ? known : origin.tools;
  return origin;
}

bool ShareNamespace(const Origin& one, const Origin& other) {
  return std::ranges::find_first_of(one.spaces, other.spaces) != one.spaces.end();
}

bool MayHaveSameTool(const Origin& one, const Origin& other) {
  if (one.is_undo || other.is_undo || one.only_scales != other.only_scales ||
      one.is_unreadable != other.is_unreadable) {
    return false;
  }
  return (one.only_deletes && other.only_deletes) || one.is_unreadable ||
         std::ranges::find_first_of(one.tools, other.tools) != one.tools.end();
}

// One command of kubectl has one verb, so the entries of two verbs are never the same action.
bool MayHaveSameCommand(const Origin& one, const Origin& other) {
  return MayHaveSameTool(one, other) &&
         (one.verbs.empty() || other.verbs.empty() || one.verbs == other.verbs);
}

// Returns true if `deletes` are only deletes, and `other` has the puts of a program. To offer them as
// one action would revert the work of a program that merely manages the deleted objects.
bool AreDeletesBesideProgram(const Origin& deletes, const Origin& other) {
  return deletes.only_deletes && !deletes.is_known && !other.only_deletes && !other.tools.empty() &&
         std::ranges::none_of(other.tools, kube::IsCommandLineTool);
}

// Returns true if `other` may be the rest of the undo `first`, which cannot sign an unreadable object.
bool MayCompleteUndo(std::span<const ObjectWrite> writes,
                     const WriteGroup& first,
                     const WriteGroup& other) {
  const Origin undo = OriginOf(writes, first), rest = OriginOf(writes, other);
  const auto run_of = [&writes](const WriteGroup& group) {
    const auto found = std::ranges::find_if(
        group.actions, [&](size_t position) { return !writes[position].undo_run.empty(); });
    return found == group.actions.end() ? "" : writes[*found].undo_run;
  };
  if (!run_of(first).empty() && !run_of(other).empty()) {
    return run_of(first) == run_of(other);
  }
  const auto is_unsigned = [&writes](size_t position) {
    return writes[position].cannot_be_signed();
  };
  return ShareNamespace(undo, rest) &&
         (rest.is_undo || (rest.only_deletes && std::ranges::all_of(other.actions, is_unsigned)));
}

void FindBursts(std::span<const ObjectWrite> writes, std::vector<WriteGroup>& groups) {
  std::vector<Origin> origins;
  for (size_t number = 0; number < groups.size(); ++number) {
    WriteGroup& group = groups[number];
    const ObjectWrite& first = writes[group.actions.front()];
    const Origin& origin = origins.emplace_back(OriginOf(writes, group));
    group.burst = number;
    for (size_t other = number - std::min(number, kComparedEntriesMax);
         other < number && first.is_object; ++other) {
      const ObjectWrite& last = writes[groups[other].actions.back()];
      const std::chrono::milliseconds pause(first.time_ms - last.time_ms);
      const bool is_near =
          last.time_ms != 0 &&
          pause <
              (origin.only_deletes && origins[other].only_deletes ? kDeleteBurstGap : kEntryGap);
      const bool may_be_unreadable_part = (origin.is_unreadable || origins[other].is_unreadable) &&
                                          !origin.is_undo && !origins[other].is_undo &&
                                          ShareNamespace(origin, origins[other]);
      const bool repeats = std::ranges::any_of(groups[other].actions, [&](size_t position) {
        return writes[position].key == first.key;
      });
      const bool is_unrelated = AreDeletesBesideProgram(origin, origins[other]) ||
                                AreDeletesBesideProgram(origins[other], origin);
      if (is_near && last.is_object && !repeats && !is_unrelated &&
          (may_be_unreadable_part || MayHaveSameCommand(origin, origins[other]))) {
        group.burst = groups[other].burst;
      }
      // A write whose previous version is unknown has outlasted a compaction.
      group.may_be_cut =
          group.may_be_cut || (is_near && last.is_cut_off && last.scope() == first.scope());
    }
  }
}

// Returns true if `revert --entry` undoes exactly the writes at `actions` when it is given the range
// from the first of them to the position `last`.
bool NamesExactly(std::span<const ObjectWrite> writes,
                  std::span<const size_t> actions,
                  size_t last) {
  std::vector<size_t> positions;
  std::vector<ObjectWrite> seen;
  for (size_t position = actions.front(); position <= last; ++position) {
    if (writes[position].role == ObjectWrite::Role::kAction && writes[position].is_object) {
      positions.push_back(position);
      seen.push_back(writes[position]);
    }
  }
  return std::ranges::equal(FindNamedEntry(seen).value_or(NamedEntry()).actions, actions, {},
                            [&positions](size_t found) { return positions[found]; });
}

// Halves the range of `actions` until each part names only its own writes, as a single revision does.
void AddRanges(std::span<const ObjectWrite> writes,
               std::span<const size_t> actions,
               size_t last,
               std::vector<Revisions>& ranges) {
  const int64_t first = writes[actions.front()].revision;
  if (NamesExactly(writes, actions, last)) {
    ranges.push_back({first, writes[last].revision});
  } else if (first == writes[actions.back()].revision) {
    ranges.push_back({first, first});
  } else {
    const size_t half = actions.size() / 2;
    AddRanges(writes, actions.first(half), actions[half - 1], ranges);
    AddRanges(writes, actions.subspan(half), actions.back(), ranges);
  }
}

}  // namespace

std::vector<WriteGroup> GroupWrites(std::span<const ObjectWrite> writes) {
  std::vector<WriteGroup> groups = GroupActions(writes);
  LinkUndos(writes, groups);
  FindBursts(writes, groups);
  return groups;
}

std::optional<NamedEntry> FindNamedEntry(std::span<const ObjectWrite> writes) {
  const std::vector<WriteGroup> groups = GroupActions(writes);
  if (groups.empty() || writes[groups[0].actions[0]].revision != writes[0].revision) {
    return std::nullopt;
  }
  const Origin origin = OriginOf(writes, groups[0]);
  enum Reach : uint8_t { kEntry, kNamespace, kTool };
  NamedEntry named;
  for (const Reach reach : {kEntry, kNamespace, kTool}) {
    named = {.is_one_entry = reach == kEntry};
    size_t last = 0;
    for (const WriteGroup& group : groups) {
      const Origin other = OriginOf(writes, group);
      // This keeps the undo of a deletion from reverting the work of the objects' managers.
      const bool is_alike = origin.is_known || !origin.only_deletes || other.only_deletes;
      const bool is_wanted = origin.is_undo
                                 ? MayCompleteUndo(writes, groups[0], group)
                                 : reach != kEntry && is_alike && MayHaveSameTool(origin, other) &&
                                       (reach == kTool || ShareNamespace(origin, other));
      if (&group == groups.data() || is_wanted) {
        named.actions.insert(named.actions.end(), group.actions.begin(), group.actions.end());
        last = std::max(
            {last, group.last, group.consequences.empty() ? 0 : group.consequences.back()});
      } else {
        named.others.push_back(group);
      }
    }
    if (writes[last].revision == writes.back().revision) {
      break;
    }
  }
  std::ranges::sort(named.actions);
  return named;
}

std::vector<Revisions> RangesOf(std::span<const ObjectWrite> writes, const WriteGroup& group) {
  const size_t last = std::max(group.last, group.actions.back());
  const ObjectWrite& first = writes[group.actions.front()];
  // An undo is found again by its signature and by earlier versions, and a plain key by its request.
  if (group.is_undo || !first.is_object) {
    return {{first.revision, writes[last].revision}};
  }
  std::vector<Revisions> ranges;
  AddRanges(writes, group.actions, last, ranges);
  ranges.erase(std::ranges::unique(ranges).begin(), ranges.end());
  return ranges;
}

std::vector<size_t> FindStrayDeletes(std::span<const ObjectWrite> writes,
                                     std::span<const WriteGroup> groups,
                                     const WriteGroup& group) {
  const auto is_delete = [&writes](size_t position) {
    return writes[position].kind == ObjectWrite::Kind::kDelete;
  };
  const Origin origin = OriginOf(writes, group);
  const int64_t gap_ms = std::chrono::milliseconds(kEntryGap).count(),
                first_ms = writes[group.actions.front()].time_ms,
                last_ms = writes[group.actions.back()].time_ms;
  std::vector<size_t> strays;
  if (!origin.only_deletes || origin.is_undo || first_ms == 0) {
    return strays;
  }
  for (const WriteGroup& other : groups) {
    if (other.is_undo || std::ranges::all_of(other.actions, is_delete)) {
      continue;
    }
    for (const size_t position : other.actions) {
      const ObjectWrite& write = writes[position];
      if (is_delete(position) && !write.is_record && origin.spaces.contains(write.scope()) &&
          first_ms - gap_ms < write.time_ms && write.time_ms < last_ms + gap_ms) {
        strays.push_back(position);
      }
    }
  }
  std::map<std::string_view, size_t> last_puts;  // By key.
  for (size_t position = 0; position < writes.size() && !strays.empty(); ++position) {
    if (!is_delete(position)) {
      last_puts[writes[position].key] = position;
    }
  }
  std::erase_if(strays,
                [&](size_t position) { return last_puts[writes[position].key] > position; });
  std::ranges::sort(strays);
  return strays;
}

}  // namespace mainstay::undo
