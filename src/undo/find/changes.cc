#include "undo/find/changes.h"

#include <algorithm>
#include <chrono>
#include <set>
#include <utility>

#include "fmt/format.h"

#include "history/write_list.h"
#include "kube/content.h"
#include "kube/merge.h"
#include "kube/objects.h"
#include "undo/entries/entries.h"
#include "undo/find/cascade.h"

namespace mainstay::undo {
namespace {

using history::Listing;

// ProveUnsignedUndos() begins no further backup after this time.
constexpr std::chrono::seconds kProofPatience{20};
constexpr size_t kWritesBeforeMax = 1000;

// The writes of a range of revisions that no controller has made.
struct Actions {
  std::vector<ObjectWrite> writes{};
  std::vector<WriteVersions> versions{};
  bool is_from_backups = false;
};

// Reads the writes from the first to the last of `entries`, and keeps those within any of them.
StatusOr<Actions> ReadActions(history::PastReader& past,
                              const Selection& selection,
                              const std::vector<Revisions>& entries,
                              ValueFile& values) {
  const int64_t first = entries.front().first,
                last = std::ranges::max(entries, {}, &Revisions::last).last;
  MS_ASSIGN_OR_RETURN(const KeyHistoryResponse now, past.cluster().Describe());
  MS_ASSIGN_OR_RETURN(const bool named_lineage, past.ReadsNamedLineage());
  if (last > now.revision() && !named_lineage) {
    return InvalidArgument(
        fmt::format("the entry is after the current revision {}", now.revision()));
  }
  std::map<history::ChangeLog::Position, std::pair<ObjectWrite, WriteVersions>> found;
  Status status;
  const auto describe = [&](const mvccpb::Event& event, KeyRevision& row) {
    const int64_t revision = event.kv().mod_revision();
    const auto has_it = [revision](const Revisions& entry) {
      return entry.first <= revision && revision <= entry.last;
    };
    if (!status.ok() || !row.lineage().empty() || !history::KnowsPrevious(event) ||
        std::ranges::none_of(entries, has_it)) {
      return Listing::kHidden;
    }
    ObjectWrite write = ClassifyWrite(selection.layout, event);
    write.time_ms = row.time_ms();
    if (write.role == ObjectWrite::Role::kAction) {
      const StatusOr<WriteVersions> versions = SaveVersions(event, values);
      status = versions.status();
      found[{revision, event.kv().key()}] = {std::move(write), versions.value_or(WriteVersions())};
    }
    return Listing::kHidden;
  };
  MS_ASSIGN_OR_RETURN(const history::WriteList list,
                      history::ListWrites(past, {.selection = selection,
                                                 .after = {.revision = first - 1},
                                                 .until = last,
                                                 .lists_kept_versions = false,
                                                 .patience = std::chrono::nanoseconds::max(),
                                                 .describe = describe}));
  MS_RETURN_IF_ERROR(status);
  MS_RETURN_IF_ERROR(list.failure);
  if (list.has_gap) {
    return FailedPrecondition(
        "the backups lack a part of these revisions; revert the namespace to an earlier moment");
  }
  Actions actions{.is_from_backups = named_lineage || first <= list.history.compact_revision()};
  std::vector<history::ChangeLog::Position> untimed;  // The cluster's events have no times.
  for (const auto& [position, action] : found) {
    if (!named_lineage && action.first.is_object &&
        position.first > list.history.compact_revision()) {
      untimed.push_back(position);
    }
  }
  MS_ASSIGN_OR_RETURN(const KeyHistoryResponse known, past.cluster().LastWrites(untimed));
  for (size_t i = 0; i < untimed.size(); ++i) {
    found[untimed[i]].first.time_ms = known.revisions(static_cast<int>(i)).time_ms();
  }
  for (auto& [position, action] : found) {
    actions.writes.push_back(std::move(action.first));
    actions.versions.push_back(action.second);
  }
  return actions;
}

// Marks those of the unsigned `writes` that bring back an earlier value of their key. Anyone may have
// written an encrypted Secret during an undo, and taking the undo back must not touch that. Returns
// false if some remain, and the search was incomplete.
StatusOr<bool> ProveUnsignedUndos(history::PastReader& past,
                                  const Selection& selection,
                                  std::vector<ObjectWrite>& writes) {
  std::multimap<std::string_view, ObjectWrite*> unproven;  // By key.
  for (ObjectWrite& write : writes) {
    if (write.cannot_be_signed() && write.kind != ObjectWrite::Kind::kDelete) {
      unproven.emplace(write.key, &write);
    }
  }
  const auto describe = [&](const mvccpb::Event& event, KeyRevision&) {
    for (auto [at, end] = unproven.equal_range(event.kv().key()); at != end;) {
      ObjectWrite& write = *at->second;
      write.is_signed_undo = kube::ContentOf(event.prev_kv().value()).digest == write.content_after;
      at = write.is_signed_undo ? unproven.erase(at) : std::next(at);
    }
    return Listing::kHidden;
  };
  if (unproven.empty()) {
    return true;
  }
  MS_ASSIGN_OR_RETURN(
      const history::WriteList earlier,
      history::ListWrites(past, {.selection = selection,
                                 .until = writes.front().revision - 1,
                                 .lists_kept_versions = false,
                                 .patience = kProofPatience,
                                 .describe = describe,
                                 .has_enough = [&](const auto&) { return unproven.empty(); }}));
  return unproven.empty() || (earlier.failure.ok() && !earlier.history.more());
}

// Returns true if a compaction may hide earlier writes of the action that begins with `first`. The
// compaction has kept the objects that the action has put, but none that it has deleted.
StatusOr<bool> MayHaveBegunEarlier(history::PastReader& past,
                                   const Selection& selection,
                                   const ObjectWrite& first) {
  const int64_t since_ms = first.time_ms - std::chrono::milliseconds(kEntryGap).count();
  MS_ASSIGN_OR_RETURN(const KeyHistoryResponse now, past.cluster().Describe());
  if (now.compact_revision() <= 1 || first.time_ms == 0 ||
      first.revision <= now.compact_revision() ||
      (first.is_record && first.kind == ObjectWrite::Kind::kCreate) ||
      past.cluster().RevisionAt(since_ms).ok()) {
    return false;
  }
  bool has_neighbor = false;
  const auto describe = [&](const mvccpb::Event& event, KeyRevision&) {
    const ObjectWrite write = ClassifyWrite(selection.layout, event);
    has_neighbor = has_neighbor ||
                   (!history::KnowsPrevious(event) && write.role == ObjectWrite::Role::kAction &&
                    write.scope() == first.scope());
    return Listing::kHidden;
  };
  MS_ASSIGN_OR_RETURN(const history::WriteList before,
                      history::ListWrites(past, {.selection = selection,
                                                 .after = {.time_ms = since_ms},
                                                 .until = first.revision - 1,
                                                 .limit = kWritesBeforeMax,
                                                 .patience = std::chrono::nanoseconds::max(),
                                                 .describe = describe}));
  return (!before.failure.ok() || before.has_gap) &&
         (has_neighbor || first.kind == ObjectWrite::Kind::kDelete);
}

// Returns the positions in `all` of the writes that `entry` names. Adds what else it has to `target`.
StatusOr<std::vector<size_t>> ChooseWrites(history::PastReader& past,
                                           const Selection& selection,
                                           const Actions& all,
                                           const Revisions& entry,
                                           Target& target) {
  const auto begin = std::ranges::lower_bound(all.writes, entry.first, {}, &ObjectWrite::revision);
  const auto end = std::ranges::upper_bound(all.writes, entry.last, {}, &ObjectWrite::revision);
  const bool is_namespace = selection.kind == Selection::Kind::kNamespace;
  if (begin == end || (!is_namespace && begin->revision != entry.first)) {
    return NotFound(
        fmt::format("no entry begins at revision {}{}; `mainstayctl history` lists the entries",
                    entry.first, is_namespace ? " in this namespace" : ""));
  }
  // Nothing tells who has written a plain key, so a range that begins with one names all of them.
  const bool has_objects = begin->is_object;
  std::vector<size_t> positions;
  std::vector<ObjectWrite> writes;
  for (auto write = begin; write != end; ++write) {
    if (write->is_object == has_objects) {
      positions.push_back(static_cast<size_t>(write - all.writes.begin()));
      writes.push_back(*write);
    }
  }
  if (!has_objects) {
    return positions;
  }
  NamedEntry named = FindNamedEntry(writes).value_or(NamedEntry());
  if (std::ranges::any_of(writes, &ObjectWrite::is_signed_undo)
          ? !named.is_one_entry || writes[0].is_signed_undo
          : !named.is_one_entry && writes[0].cannot_be_signed()) {
    MS_ASSIGN_OR_RETURN(const bool is_certain, ProveUnsignedUndos(past, selection, writes));
    if (!is_certain && std::ranges::any_of(writes, &ObjectWrite::is_signed_undo)) {
      target.notices.push_back({Topic::kUnprovenUndo});
    }
    named = FindNamedEntry(writes).value_or(NamedEntry());
  }
  for (const WriteGroup& other : named.others) {
    for (const size_t position : other.actions) {
      const ObjectWrite& write = writes[position];
      target.nearby.push_back(
          {write.key, write.revision, write.kind == ObjectWrite::Kind::kDelete});
    }
  }
  std::vector<size_t> chosen;
  std::set<std::string> spaces;
  for (const size_t position : named.actions) {
    chosen.push_back(positions[position]);
    spaces.emplace(writes[position].scope());
  }
  if (spaces.erase(""); spaces.size() > 1 && !named.is_one_entry) {
    target.notices.push_back({Topic::kSeveralNamespaces, {spaces.begin(), spaces.end()}});
  }
  MS_ASSIGN_OR_RETURN(const bool may_be_cut, writes[0].is_signed_undo
                                                 ? false
                                                 : MayHaveBegunEarlier(past, selection, writes[0]));
  if (may_be_cut) {
    target.notices.push_back({Topic::kEntryMayBeCut});
  }
  return chosen;
}

// Adds the items in which the namespace differs from `earlier`, which has its objects by key. Adds
// the keys of the missing objects that had an owner to `owned`.
Status CompareNamespace(const history::Cluster& cluster,
                        const Selection& selection,
                        std::map<std::string, Version> earlier,
                        ValueFile& values,
                        std::vector<Item>& items,
                        std::set<std::string>& owned) {
  // `live` is empty if the key is deleted.
  const auto compare = [&](const std::string& key, const Version& then,
                           const mvccpb::KeyValue& live) -> Status {
    MS_ASSIGN_OR_RETURN(const std::string value, values.Read(then));
    const ObjectWrite write = ClassifySpan(selection.layout, key, value, live.value());
    const bool is_deleted = write.kind == ObjectWrite::Kind::kDelete;
    if (write.role != ObjectWrite::Role::kAction || !write.is_object ||
        (is_deleted && !then.exists())) {
      return absl::OkStatus();
    }
    // An owned object comes back only with its owner, whose controller may have deleted it.
    if (is_deleted && !write.owners.empty()) {
      owned.insert(key);
    } else {
      MS_ASSIGN_OR_RETURN(const Version after, is_deleted ? Version() : values.Add(live));
      items.push_back({.key = key, .before = then, .after = after});
    }
    return absl::OkStatus();
  };
  const auto visit = [&](const mvccpb::KeyValue& live) {
    const auto then = earlier.extract(live.key());
    return compare(live.key(), then ? then.mapped() : Version(), live);
  };
  MS_RETURN_IF_ERROR(history::ForEachSelected(cluster.reader(), selection, 0, visit));
  for (const auto& [key, then] : earlier) {
    MS_RETURN_IF_ERROR(compare(key, then, {}));
  }
  return absl::OkStatus();
}

}  // namespace

StatusOr<WriteVersions> SaveVersions(const mvccpb::Event& write, ValueFile& values) {
  WriteVersions out{.revision = write.kv().mod_revision()};
  MS_ASSIGN_OR_RETURN(out.before, values.Add(write.prev_kv()));
  MS_ASSIGN_OR_RETURN(out.after, values.Add(write.kv()));
  for (Version* version : {&out.before, &out.after}) {
    *version = version->terminating ? Version() : *version;
  }
  return out;
}

StatusOr<Item*> ItemBuilder::Add(const std::string& key, const WriteVersions& write) {
  const auto [position, is_new] = positions_.emplace(key, target_.items.size());
  Item& item = is_new ? target_.items.emplace_back(Item{key, write.before})
                      : target_.items[position->second];
  if (!is_new && item.before.exists() && item.after.exists() && write.before.exists() &&
      write.before.mod_revision != item.after.mod_revision) {
    MS_ASSIGN_OR_RETURN(const std::string before, values_.Read(item.before));
    MS_ASSIGN_OR_RETURN(const std::string after, values_.Read(item.after));
    MS_ASSIGN_OR_RETURN(const std::string between, values_.Read(write.before));
    const std::optional<kube::Merged> merged = kube::MergeObject({before, after, between});
    if (merged && item.before.create_revision == write.before.create_revision) {
      mvccpb::KeyValue rebased;
      rebased.set_create_revision(item.before.create_revision);
      rebased.set_mod_revision(item.before.mod_revision);
      rebased.set_version(item.before.number);
      rebased.set_value(merged->value);
      MS_ASSIGN_OR_RETURN(item.before, values_.Add(rebased));
    }
  }
  item.after = write.after;
  item.revision = write.revision;
  return &item;
}

void ItemBuilder::Finish(const kube::Layout& layout) {
  std::erase_if(target_.items,
                [](const Item& item) { return !item.before.exists() && !item.after.exists(); });
  for (Item& item : target_.items) {
    if (item.is_deleted() && item.before.opaque &&
        kube::KindOf(layout.ResourceOf(item.key)).has(kube::Kind::kTerminatesFirst)) {
      item.objection = Reason::kProbablyTerminating;
    }
  }
  positions_.clear();
}

StatusOr<Target> FindEntries(history::PastReader& past,
                             const Selection& selection,
                             std::vector<Revisions> entries,
                             ValueFile& values) {
  std::ranges::sort(entries, {}, &Revisions::first);
  MS_ASSIGN_OR_RETURN(const Actions all, ReadActions(past, selection, entries, values));
  Target target{.scope = Scope::kEntries,
                .revision = entries.front().first - 1,
                .source = all.is_from_backups ? "the backups" : history::kStoreHistory};
  std::set<size_t> chosen;
  for (const Revisions& entry : entries) {
    MS_ASSIGN_OR_RETURN(const std::vector<size_t> positions,
                        ChooseWrites(past, selection, all, entry, target));
    chosen.insert(positions.begin(), positions.end());
  }
  ItemBuilder builder(target, values);
  bool has_run_jobs = false;
  for (const size_t position : chosen) {
    const ObjectWrite& write = all.writes[position];
    MS_RETURN_IF_ERROR(builder.Add(write.key, all.versions[position]).status());
    has_run_jobs =
        has_run_jobs || (write.resource == "jobs" && write.kind == ObjectWrite::Kind::kCreate &&
                         !write.is_signed_undo);
    std::erase_if(target.nearby, [&write](const Nearby& other) {
      return other.key == write.key && other.revision == write.revision;
    });
  }
  // A delete names no manager, so it is the write that most likely belongs to the chosen entries.
  std::ranges::stable_partition(target.nearby, &Nearby::is_delete);
  builder.Finish(selection.layout);
  if (has_run_jobs) {
    target.notices.push_back({Topic::kJobsHaveRun});
  }
  MS_RETURN_IF_ERROR(AddCascade(past, selection.layout, values, target));
  return target;
}

StatusOr<Target> FindNamespaceChanges(history::PastReader& past,
                                      const Selection& selection,
                                      const history::When& when,
                                      ValueFile& values) {
  Target target{.scope = Scope::kNamespaceAt};
  std::set<std::string> owned;
  const auto read = [&](const history::RangeReader& store, int64_t revision) -> Status {
    MS_ASSIGN_OR_RETURN(const auto then, history::ReadVersions(store, selection, revision, values));
    std::map<std::string, Version> earlier;
    for (const auto& [key, version] : then) {
      if (!version.terminating) {
        earlier[key] = version;
      }
    }
    target.items.clear();
    target.chosen = earlier.contains(selection.NamespaceKey(selection.name));
    if (!target.chosen) {
      return absl::OkStatus();
    }
    MS_RETURN_IF_ERROR(CompareNamespace(past.cluster(), selection, std::move(earlier), values,
                                        target.items, owned));
    return AddCascadeIn(store, revision, selection.layout, values, target);
  };
  MS_ASSIGN_OR_RETURN(const history::PastRange then, past.Read(when, read));
  if (!target.chosen) {
    return NotFound(
        fmt::format("the namespace did not exist at revision {}, or was being deleted; check its "
                    "name and the moment",
                    then.revision));
  }
  // The Namespace object can own objects elsewhere, which the operator has not asked for.
  std::erase_if(target.items, [&](const Item& item) { return !selection.Contains(item.key); });
  for (const Item& item : target.items) {
    owned.erase(item.key);
  }
  if (!owned.empty()) {
    target.notices.push_back({Topic::kOwnedStayDeleted, {*owned.begin()}, {std::ssize(owned)}});
  }
  target.revision = then.revision;
  target.era = then.era;
  target.source = then.source;
  return target;
}

StatusOr<Target> FindKeyChanges(history::PastReader& past,
                                const std::string& key,
                                const history::When& when,
                                ValueFile& values) {
  pb::RangeRequest request;
  request.set_key(key);
  MS_ASSIGN_OR_RETURN(const history::PastRange then, past.Range(request, when));
  if (then.response.kvs().empty()) {
    return NotFound(fmt::format(
        "the key did not exist at revision {}; `mainstayctl history` lists its versions",
        then.revision));
  }
  MS_ASSIGN_OR_RETURN(const auto live, past.cluster().Get(key));
  Item item{key};
  MS_ASSIGN_OR_RETURN(item.before, values.Add(then.response.kvs(0)));
  MS_ASSIGN_OR_RETURN(item.after, values.Add(live.value_or(mvccpb::KeyValue())));
  return Target{.scope = Scope::kKeyAt,
                .items = {item},
                .revision = then.revision,
                .era = then.era,
                .source = then.source,
                .chosen = true};
}

}  // namespace mainstay::undo
