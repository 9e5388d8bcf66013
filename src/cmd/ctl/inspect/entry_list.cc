#include "cmd/ctl/inspect/entry_list.h"

#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <map>
#include <optional>
#include <ranges>
#include <set>
#include <tuple>
#include <utility>
#include <vector>

#include "absl/strings/ascii.h"

#include "base/common/text.h"
#include "cmd/ctl/admin_output.h"
#include "cmd/ctl/inspect/dated_writes.h"
#include "cmd/ctl/inspect/object_key.h"
#include "cmd/ctl/inspect/undo_advice.h"
#include "cmd/diff/value_diff.h"
#include "cmd/utl/snapshot_source.h"
#include "kube/content.h"
#include "kube/kinds.h"
#include "undo/entries/entries.h"

namespace mainstay::cmd {
namespace {

using undo::ObjectWrite;
using undo::WriteGroup;

// The search keeps this many of the newest writes, and among them this many of the controllers'.
constexpr size_t kEntryWritesMax = 20'000;
constexpr size_t kControllerWritesMax = 1000;
constexpr size_t kEntryDiffBytesMax = 64 << 20;
// The values of the newest writes stay in memory, so that the planner can judge their entries.
constexpr size_t kJudgedBytesMax = 256 << 20;
constexpr size_t kNearbyEntriesMax = 12;
// How long before its first known write an entry may have begun. Helm waits for rollouts, and a
// delete may be the late consequence of another. Other entries pause for at most 15 seconds.
constexpr std::chrono::seconds kSlowEntryOverlap = std::chrono::minutes(15);
constexpr std::chrono::seconds kEntryOverlap{20};
// A program that has rewritten one key in kBusyEntriesMin entries is listed with the newest few.
constexpr int kBusyEntriesMin = 10, kAlikeEntriesMax = 3;
constexpr size_t kWriteSummaryColumns = 88;
constexpr size_t kEntryManagerColumns = 40;
// These flags select the cluster and its backups, so a suggested command needs them too.
constexpr std::string_view kRepeatedFlags =
    "endpoints discovery-srv discovery-srv-name insecure-discovery insecure-transport "
    "insecure-skip-tls-verify certs-dir cacert cert key user etcd-prefix from lineage cluster-id "
    "env-file backup-key-file backup-credentials-file scratch-dir";

// The writes of one lineage, oldest first, and their entries.
struct GroupedRows {
  std::vector<const KeyRevision*> rows;
  std::vector<ObjectWrite> writes;
  std::vector<WriteGroup> groups;
  std::map<std::string, size_t> last_deletions;  // Positions in `writes`, by key.
};

// How many keys an entry has changed, deleted and created in the end.
struct EntryCounts {
  int64_t changed = 0, deleted = 0, created = 0;
  int64_t cascade = 0;  // The further keys that Kubernetes has deleted, and that `revert` restores.
};

EntryCounts CountKeys(const GroupedRows& all, const WriteGroup& group) {
  std::map<std::string_view, std::pair<const ObjectWrite*, const ObjectWrite*>> first_and_last;
  for (const size_t position : group.actions) {
    const ObjectWrite& write = all.writes[position];
    first_and_last.try_emplace(write.key, &write, &write).first->second.second = &write;
  }
  EntryCounts counts;
  for (const auto& [first, last] : first_and_last | std::views::values) {
    if (last->kind == ObjectWrite::Kind::kDelete) {
      ++counts.deleted;
    } else if (first->kind == ObjectWrite::Kind::kCreate) {
      ++counts.created;
    } else {
      ++counts.changed;
    }
  }
  counts.cascade = std::ranges::count_if(group.consequences, [&all](size_t position) {
    return all.writes[position].role == ObjectWrite::Role::kAction;
  });
  return counts;
}

// Returns a text such as "changed 12 objects and created 1".
std::string SummaryOf(const EntryCounts& counts, bool is_undo, std::string_view noun) {
  std::vector<std::string> parts;
  for (const auto& [verb, count] : {std::pair(is_undo ? "reverted" : "changed", counts.changed),
                                    std::pair("deleted", counts.deleted),
                                    std::pair(is_undo ? "restored" : "created", counts.created)}) {
    if (count > 0) {
      parts.push_back(
          fmt::format("{} {}", verb, parts.empty() ? Counted(count, noun) : std::to_string(count)));
    }
  }
  const std::string last = parts.back();
  parts.pop_back();
  return (parts.empty() ? last : Join(parts, ", ") + " and " + last) +
         (counts.cascade == 0 ? ""
                              : fmt::format(", and Kubernetes deleted {} more", counts.cascade));
}

std::string ManagerOf(const GroupedRows& all, const WriteGroup& group) {
  std::set<std::string> managers;
  for (const size_t position : group.actions) {
    const ObjectWrite& write = all.writes[position];
    managers.insert(write.is_record ? absl::AsciiStrToLower(write.manager) : write.manager);
  }
  managers.erase("");
  return Shortened(PrintableText(Join({managers.begin(), managers.end()}, ", ")),
                   kEntryManagerColumns);
}

// Returns a text such as "pods (3), replicasets (1)".
std::string ConsequencesOf(const GroupedRows& all, const WriteGroup& group) {
  std::map<std::string_view, std::set<std::string_view>> keys;  // By resource.
  for (const size_t position : group.consequences) {
    keys[all.writes[position].resource].insert(all.writes[position].key);
  }
  std::vector<std::string> parts;
  for (const auto& [resource, written] : keys) {
    parts.push_back(fmt::format("{} ({})", PrintableText(std::string(resource)), written.size()));
  }
  return Join(parts, ", ");
}

// Returns the value of --entry that undoes `group` and nothing else.
std::string RangesText(const GroupedRows& all, const WriteGroup& group) {
  std::vector<std::string> ranges;
  for (const undo::Revisions& range : undo::RangesOf(all.writes, group)) {
    ranges.push_back(RevisionsText(range));
  }
  return Join(ranges, ",");
}

// Returns a sentence that offers the entries of the burst of `group`, or an empty string.
std::string NearbyAdvice(const GroupedRows& all, const WriteGroup& group) {
  auto burst = all.groups | std::views::filter([&group](const WriteGroup& other) {
                 return other.burst == group.burst && !other.undone_by && !other.is_undo;
               });
  const auto count = static_cast<size_t>(std::ranges::distance(burst));
  if (count < 2 || count > kNearbyEntriesMax) {
    return "";
  }
  std::vector<std::string> ranges;
  for (const WriteGroup& other : burst) {
    ranges.push_back(RangesText(all, other));
  }
  return fmt::format("Nearby: other entries. If they are the same action, use --entry {}.",
                     Join(ranges, ","));
}

// Returns a sentence that names the deletes which `group` may lack, or an empty string.
std::string StrayDeletesAdvice(const GroupedRows& all, const WriteGroup& group) {
  const std::vector<size_t> strays = undo::FindStrayDeletes(all.writes, all.groups, group);
  if (strays.empty()) {
    return "";
  }
  std::vector<std::string> revisions;
  for (const size_t position : strays) {
    revisions.push_back(std::to_string(all.writes[position].revision));
  }
  return fmt::format(
      "Other entries have {} from the same seconds. To undo what belongs here, use --entry {}.",
      Counted(std::ssize(strays), "delete"), Join(revisions, ","));
}

class EntryLister {
 public:
  EntryLister(const history::Selection& selection, const EntryListOptions& options)
      : selection_(selection), options_(options) {}

  StatusOr<EntryList> Run(history::PastReader& past, history::WriteQuery query) {
    query.limit = kEntryWritesMax;
    query.samples = kControllerWritesMax;
    query.describe = [this](const mvccpb::Event& write, KeyRevision& row) {
      return Describe(write, row);
    };
    query.forget = [this](const KeyRevision& row) {
      writes_.erase(PositionOf(row));
      ForgetValues(events_.find(PositionOf(row)));
      diff_bytes_ -= row.diff().size();
    };
    // One entry more proves that the oldest listed one is complete.
    query.has_enough = [this](const std::vector<const KeyRevision*>& rows) {
      return ListedGroups(Group(rows)).size() > options_.limit;
    };
    query.overlap = [this](const std::vector<const KeyRevision*>& rows) {
      return OverlapOf(Group(rows));
    };
    MS_ASSIGN_OR_RETURN(history::WriteList list, ListDatedWrites(past, query));
    cluster_.emplace(past.cluster(), list.history);
    unknown_until_ = list.unknown_until;
    KeyHistoryResponse& history = list.history;
    google::protobuf::RepeatedPtrField<KeyRevision> found;
    found.Swap(history.mutable_revisions());
    std::string continuation;
    if (history.more()) {
      continuation = *history.notes().rbegin();
      history.mutable_notes()->RemoveLast();
    }
    // The rows of each lineage are consecutive, and the newest come first.
    std::optional<ListPosition> older;
    for (auto end = found.begin(); end != found.end() && !older;) {
      std::vector<const KeyRevision*> rows;
      for (const std::string& lineage = end->lineage();
           end != found.end() && end->lineage() == lineage; ++end) {
        rows.push_back(&*end);
      }
      std::ranges::reverse(rows);
      older = AddEntries(Group(rows), history);
    }
    if (older) {
      continuation = fmt::format("There are older entries. Add --until={}{} to list them.",
                                 older->revision, LineageFlagOf(older->lineage));
    } else if (history.more() && !history.entries().empty()) {
      older = ListPosition{found.rbegin()->revision() - 1, found.rbegin()->lineage()};
      history.add_notes("The oldest entry may have begun before the revisions that were searched.");
    }
    history.set_more(history.more() || older.has_value());
    list.has_busy_keys = list.has_busy_keys || has_busy_keys_;
    if (list.has_busy_keys) {
      hidden_.emplace("older writes to busy keys");
    }
    AddNotes(continuation, history);
    return EntryList{std::move(list), std::move(older)};
  }

 private:
  using Position = std::tuple<std::string, int64_t, std::string>;

  static Position PositionOf(const KeyRevision& row) {
    return {row.lineage(), row.revision(), row.key()};
  }

  // Implements WriteQuery::describe.
  history::Listing Describe(const mvccpb::Event& event, KeyRevision& row) {
    ObjectWrite write = undo::ClassifyWrite(selection_.layout, event);
    if (write.role == ObjectWrite::Role::kRoutine) {
      const bool is_busy = kube::KindOf(write.resource).is(kube::Kind::Nature::kBusy);
      hidden_.insert(is_busy                  ? write.resource
                     : write.resource.empty() ? write.key
                                              : "status updates");
      return history::Listing::kHidden;
    }
    row.set_manager(PrintableText(write.manager));
    if (!history::KnowsPrevious(event)) {
      // Only the last version has outlasted a compaction, so the write cannot be grouped or undone.
      write = {.key = write.key,
               .revision = write.revision,
               .role = write.role,
               .resource = write.resource,
               .space = write.space,
               .is_cut_off = true};
      row.set_summary(kUnknownChange);
    } else if (write.role == ObjectWrite::Role::kAction) {
      Summarize(event, write, row);
    } else {
      row.set_summary("written");  // It is listed only if it turns out to belong to an undo.
    }
    if (!write.is_cut_off) {
      KeepValues(row, event);
    }
    const bool is_derived = write.role == ObjectWrite::Role::kDerived;
    const bool may_be_busy = MayBeBusy(write);
    writes_[PositionOf(row)] = std::move(write);
    return is_derived    ? history::Listing::kSampled
           : may_be_busy ? history::Listing::kCapped
                         : history::Listing::kListed;
  }

  void KeepValues(const KeyRevision& row, const mvccpb::Event& event) {
    event_bytes_ += events_.emplace(PositionOf(row), event).second ? event.ByteSizeLong() : 0;
    while (event_bytes_ > kJudgedBytesMax) {
      ForgetValues(events_.begin());
    }
  }

  void ForgetValues(std::map<Position, mvccpb::Event>::iterator event) {
    if (event != events_.end()) {
      event_bytes_ -= event->second.ByteSizeLong();
      events_.erase(event);
    }
  }

  void Summarize(const mvccpb::Event& event, const ObjectWrite& write, KeyRevision& row) {
    const ValueView view{.key = write.key, .show_secrets = options_.show_secrets};
    if (write.kind == ObjectWrite::Kind::kUpdate) {
      const std::string what =
          SummarizeChange(event.prev_kv().value(), event.kv().value(), view, kWriteSummaryColumns)
              .what;
      row.set_summary(what.empty() ? "written" : what);
    } else {
      row.set_summary(write.kind == ObjectWrite::Kind::kCreate ? "created" : "deleted");
    }
    if (options_.diff) {
      row.set_diff(diff_bytes_ < kEntryDiffBytesMax
                       ? options_.diff(event)
                       : "There are too many diffs. Choose a shorter time.\n");
      diff_bytes_ += row.diff().size();
    }
  }

  GroupedRows Group(const std::vector<const KeyRevision*>& rows) const {
    GroupedRows all;
    for (const KeyRevision* row : rows) {
      if (const auto write = writes_.find(PositionOf(*row)); write != writes_.end()) {
        all.rows.push_back(row);
        all.writes.push_back(write->second);
        all.writes.back().time_ms = row->time_ms();
        if (write->second.kind == ObjectWrite::Kind::kDelete) {
          all.last_deletions[row->key()] = all.writes.size() - 1;
        }
      }
    }
    all.groups = undo::GroupWrites(all.writes);
    return all;
  }

  // Returns true if `write` may be left out in favor of later ones. Each edit of a person is listed,
  // because any of them may be the bad one.
  bool MayBeBusy(const ObjectWrite& write) const {
    // A second write within one second, or one that only removes a field, names no manager.
    const bool may_be_by_person = write.manager.empty()
                                      ? std::ranges::any_of(write.managers, kube::IsCommandLineTool)
                                      : kube::IsCommandLineTool(write.manager);
    return !options_.lists_busy_keys && write.kind == ObjectWrite::Kind::kUpdate &&
           !may_be_by_person;
  }

  // Returns the groups that are worth listing, newest first. A program that rewrites one key all the
  // time must not bury the others.
  std::vector<const WriteGroup*> ListedGroups(const GroupedRows& all) const {
    std::map<std::pair<std::string_view, std::string_view>, std::vector<const WriteGroup*>> alike;
    std::vector<const WriteGroup*> listed;
    for (const WriteGroup& group : all.groups | std::views::reverse) {
      const ObjectWrite& first = all.writes[group.actions.front()];
      if (group.actions.size() == 1 && MayBeBusy(first)) {
        alike[{first.key, first.manager}].push_back(&group);
      }
      listed.push_back(&group);
    }
    std::set<const WriteGroup*> buried;
    for (const auto& [writer, series] : alike) {
      if (std::ssize(series) >= kBusyEntriesMin) {
        buried.insert(series.begin() + kAlikeEntriesMax, series.end());
      }
    }
    std::erase_if(listed, [&buried](const WriteGroup* group) { return buried.contains(group); });
    return listed;
  }

  // Implements WriteQuery::overlap.
  std::chrono::seconds OverlapOf(const GroupedRows& all) const {
    const auto may_be_slow = [&all](size_t position) {
      const ObjectWrite& write = all.writes[position];
      return write.is_record || write.is_by_helm || write.is_hook || write.opaque ||
             !write.release.empty() || write.kind == ObjectWrite::Kind::kDelete;
    };
    const std::vector<const WriteGroup*> listed = ListedGroups(all);
    for (const WriteGroup* group : listed | std::views::take(options_.limit)) {
      if (std::ranges::any_of(group->actions, may_be_slow)) {
        return kSlowEntryOverlap;
      }
    }
    return kEntryOverlap;
  }

  // Appends the entries of one lineage. Returns where the list goes on if the limit has cut it off.
  std::optional<ListPosition> AddEntries(const GroupedRows& all, KeyHistoryResponse& history) {
    const std::vector<const WriteGroup*> listed = ListedGroups(all);
    has_busy_keys_ = has_busy_keys_ || listed.size() < all.groups.size();
    if (std::ranges::count(all.writes, ObjectWrite::Role::kDerived, &ObjectWrite::role) > 0) {
      hidden_.emplace("what controllers write");
    }
    std::optional<ListPosition> older;
    std::set<size_t, std::greater<>> positions;
    for (const WriteGroup* group : listed) {
      if (static_cast<size_t>(history.entries_size()) == options_.limit) {
        const KeyRevision& last = *all.rows[std::max(group->last, group->actions.back())];
        older = ListPosition{last.revision(), last.lineage()};
        break;
      }
      *history.add_entries() = MakeEntry(all, *group);
      positions.insert(group->actions.begin(), group->actions.end());
    }
    for (const size_t position : positions) {
      *history.add_revisions() = *all.rows[position];
    }
    return older;
  }

  static std::string LineageFlagOf(const std::string& lineage) {
    return lineage.empty() ? "" : " --lineage=" + lineage;
  }

  ChangeEntry MakeEntry(const GroupedRows& all, const WriteGroup& group) const {
    const auto revision_of = [&all](size_t other) {
      return all.writes[all.groups[other].actions.front()].revision;
    };
    const ObjectWrite& first = all.writes[group.actions.front()];
    const EntryCounts counts = CountKeys(all, group);
    ChangeEntry entry;
    entry.set_first_revision(first.revision);
    entry.set_last_revision(all.writes[std::max(group.last, group.actions.back())].revision);
    entry.set_time_ms(first.time_ms);
    entry.set_manager(ManagerOf(all, group));
    entry.set_summary(SummaryOf(counts, group.is_undo, first.resource.empty() ? "key" : "object"));
    entry.set_consequences(ConsequencesOf(all, group));
    entry.set_is_undo(group.is_undo);
    entry.set_undoes(group.undoes ? revision_of(*group.undoes) : 0);
    entry.set_undone_by(group.undone_by ? revision_of(*group.undone_by) : 0);
    std::map<std::string_view, ObjectWrite::Kind> last_kinds;
    for (const size_t position : group.actions) {
      // Helm completes the record that it has created.
      const ObjectWrite& write = all.writes[position];
      const auto [last, is_new] = last_kinds.emplace(write.key, write.kind);
      if (!is_new && last->second == ObjectWrite::Kind::kCreate &&
          write.kind == ObjectWrite::Kind::kUpdate) {
        continue;
      }
      last->second = write.kind;
      KeyRevision& row = *entry.add_writes() = *all.rows[position];
      if (group.is_undo && write.kind == ObjectWrite::Kind::kCreate) {
        row.set_summary("restored");
      }
      row.set_object(selection_.kind == history::Selection::Kind::kNamespace
                         ? PrintableText(ObjectNameOf(selection_.layout, row.key()))
                         : ArgumentsFor(selection_.layout, row.key(), PrintableText));
    }
    const bool is_compacted = first.revision <= unknown_until_ && entry.writes(0).lineage().empty();
    if (!group.undone_by && group.can_be_named && !is_compacted && !first.is_cut_off) {
      first.is_object ? SuggestForObjects(all, group, entry) : SuggestForKeys(first, entry);
    } else if (group.undone_by) {
      entry.set_advice(StrayDeletesAdvice(all, group));
    }
    if (!entry.command().empty()) {
      *entry.mutable_command() += FlagsFor(entry);
    }
    return entry;
  }

  std::string FlagsFor(const ChangeEntry& entry) const {
    return LineageFlagOf(entry.writes(0).lineage()) + options_.repeated_flags;
  }

  // Returns what the planner would do about `group`.
  StatusOr<undo::Suggestion> Judge(const GroupedRows& all, const WriteGroup& group) const {
    std::vector<undo::ActionWrite> writes;
    for (const size_t position : group.actions) {
      const auto event = events_.find(PositionOf(*all.rows[position]));
      if (event == events_.end()) {
        return ResourceExhausted("the list is too long; choose a shorter time");
      }
      const auto deleted = all.last_deletions.find(all.writes[position].key);
      writes.push_back({&event->second, deleted != all.last_deletions.end() &&
                                            deleted->second > group.actions.back()});
    }
    return undo::Suggest(*cluster_, selection_.layout, undo::Scope::kEntries, writes);
  }

  void SuggestForObjects(const GroupedRows& all,
                         const WriteGroup& group,
                         ChangeEntry& entry) const {
    if (group.may_be_cut) {
      entry.set_advice(
          "A compaction may hide the first writes of this entry, so it has no command.");
      return;
    }
    const StatusOr<undo::Suggestion> suggestion = Judge(all, group);
    if (!suggestion.ok()) {
      entry.set_advice(
          fmt::format("Its undo could not be checked: {}.", Message(suggestion.status())));
      return;
    }
    const bool is_namespace = selection_.kind == history::Selection::Kind::kNamespace;
    AdviseOnEntry(selection_.layout, RangesText(all, group), is_namespace ? selection_.name : "",
                  FlagsFor(entry), *suggestion, group.is_written_again, entry);
    if (!entry.command().empty() && !group.is_undo) {
      std::vector<std::string> advice = {entry.advice(), StrayDeletesAdvice(all, group),
                                         NearbyAdvice(all, group)};
      std::erase(advice, "");
      entry.set_advice(Join(advice, " "));
    }
  }

  // Suggests the command for one key of a request that no API server has sent.
  void SuggestForKeys(const ObjectWrite& write, ChangeEntry& entry) const {
    const KeyRevision& row = entry.writes(0);
    const auto event = events_.find(PositionOf(row));
    if (write.kind == ObjectWrite::Kind::kCreate || !CanBeTyped(write.key) ||
        row.cause().starts_with("lease") ||
        (!row.deleted() && event != events_.end() &&
         !CanRevert(*cluster_, selection_.layout, event->second))) {
      return;
    }
    entry.set_command(
        fmt::format("mainstayctl {} {} --at {}", row.deleted() ? "undelete" : "revert",
                    ArgumentsFor(selection_.layout, write.key, TypedWord), write.revision - 1));
    if (entry.writes_size() > 1) {
      entry.set_advice(
          fmt::format("That command covers 1 of {} keys. For all, use `revert --entry {}`.",
                      entry.writes_size(), RevisionsOf(entry)));
    }
  }

  void AddNotes(const std::string& continuation, KeyHistoryResponse& history) const {
    if (!history.entries().empty()) {
      history.add_notes(
          "The entries are inferred from times, managers and owners. An undo shows its plan "
          "first.");
    }
    const bool has_deletes = std::ranges::any_of(
        history.revisions(), [](const KeyRevision& row) { return row.summary() == "deleted"; });
    if (selection_.kind == history::Selection::Kind::kNamespace && has_deletes) {
      history.add_notes(
          "A deletion may have begun outside this namespace. `history -A` shows that.");
    }
    if (!hidden_.empty()) {
      history.add_notes(
          fmt::format("Hidden without --all: {}.", Join({hidden_.begin(), hidden_.end()}, ", ")));
    }
    if (!continuation.empty()) {
      history.add_notes(continuation);
    }
  }

  std::optional<history::SettledCluster> cluster_;  // It is set once the writes are known.
  const history::Selection selection_;
  const EntryListOptions& options_;
  std::map<Position, ObjectWrite> writes_;    // One for each row that the search holds.
  std::set<std::string> hidden_;              // The kinds of writes that are left out.
  std::map<Position, mvccpb::Event> events_;  // The values of the newest of these.
  size_t diff_bytes_ = 0, event_bytes_ = 0;
  int64_t unknown_until_ = 0;   // As in WriteList.
  bool has_busy_keys_ = false;  // True if ListedGroups() has left entries out.
};

}  // namespace

StatusOr<EntryList> ListEntries(history::PastReader& past,
                                history::WriteQuery query,
                                const EntryListOptions& options) {
  EntryLister lister(query.selection, options);
  return lister.Run(past, std::move(query));
}

std::string RevisionsText(const undo::Revisions& entry) {
  return entry.first == entry.last ? std::to_string(entry.first)
                                   : fmt::format("{}-{}", entry.first, entry.last);
}

std::string RevisionsOf(const ChangeEntry& entry) {
  return RevisionsText({entry.first_revision(), entry.last_revision()});
}

std::string RepeatedFlagsText(const FlagSet& flags) {
  std::string text;
  for (const std::string& name : Split(kRepeatedFlags, ' ')) {
    if (flags.Has(name) && flags.Changed(name)) {
      const std::string& value = flags.String(name);
      text += fmt::format(" --{}={}", name,
                          ShellWord(name == "user" ? value.substr(0, value.find(':')) : value));
    }
  }
  return text;
}

}  // namespace mainstay::cmd
