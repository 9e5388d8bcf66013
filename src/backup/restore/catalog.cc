#include "backup/restore/catalog.h"

#include <algorithm>
#include <cstdint>
#include <iterator>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "fmt/format.h"

#include "base/common/check.h"
#include "base/common/go_text.h"

namespace mainstay::backup {
namespace {

using Histories = std::vector<const StoredHistory*>;

Status ReadLease(Archive& archive, StoredHistory* out) {
  const StatusOr<BackupLeaseRecord> lease = ReadBackupLease(archive);
  if (!lease.ok()) {
    if (!IsBadObject(lease.status())) {
      return lease.status();
    }
    out->damage = absl::IsNotFound(lease.status()) ? absl::OkStatus() : lease.status();
    return absl::OkStatus();
  }
  out->lease = *lease;
  out->record = lease->history;
  out->last_seen = lease->as_of;
  out->highest_revision = lease->revision;
  if (lease->revision != 0) {
    out->keys = lease->keys;
  }
  return absl::OkStatus();
}

Status ReadNewestManifest(Archive& archive, StoredHistory* out) {
  const StatusOr<Manifest> manifest = archive.ReadManifest(out->backups.back());
  if (!manifest.ok()) {
    out->damage.Update(manifest.status());
    return IsBadObject(manifest.status()) ? absl::OkStatus() : manifest.status();
  }
  out->keys = out->keys.value_or(manifest->keys);
  if (out->record) {
    out->record->Complete(manifest->history);
  } else {
    out->record = manifest->history;
  }
  return absl::OkStatus();
}

// The backups of an old cluster that a newer cluster has replaced, for example through a restore.
struct Predecessor {
  const StoredHistory* history = nullptr;  // Null if the predecessor is not on the backup target.
  // The time of the old cluster's last write to the backup target, as the newer cluster recorded it
  // when it started. A later write shows that the old cluster kept running.
  WallTime seen{0};
};

// Returns the cluster that `successor` replaced. Normally that is the cluster A from whose backup
// `successor` was restored. But if an earlier restore of A had already created a cluster B, then
// `successor` replaced B, and the function returns B.
Predecessor PredecessorOf(const Catalog& catalog, const StoredHistory& successor) {
  const HistoryRecord record = successor.record.value_or(HistoryRecord{});
  for (const auto& [id, seen] : {std::pair(record.replaced, record.replaced_seen),
                                 std::pair(record.history.parent, record.parent_seen)}) {
    if (const StoredHistory* const found = id == 0 ? nullptr : FindHistory(catalog, id)) {
      return {found, seen};
    }
  }
  return {};
}

// Returns the backup directory `history`, then the directory of the cluster that it replaced
// through a restore, and so on. The list ends when a replaced cluster has no directory on the
// backup target.
Histories LineageOf(const Catalog& catalog, const StoredHistory& history) {
  Histories out;
  for (const StoredHistory* next = &history;
       next != nullptr && std::find(out.begin(), out.end(), next) == out.end();
       next = PredecessorOf(catalog, *next).history) {
    out.push_back(next);
  }
  return out;
}

// Returns an error message that lists `histories` and ends with `problem`.
std::string BelowList(const Histories& histories, std::string_view problem) {
  std::string out = "the target has these histories:\n";
  for (const StoredHistory* history : histories) {
    out += "  " + DescribeHistory(*history) + "\n";
  }
  return out.append(problem);
}

Status MustChoose(const Histories& candidates, std::string_view why) {
  return FailedPrecondition(BelowList(
      candidates, fmt::format("{}; choose one with --history ID, or remove the directories of "
                              "those that are no longer needed",
                              why)));
}

// Sorts the backup directories in `candidates`, newest first. Their clusters must form a single
// chain, in which each cluster replaced the previous one through a restore. If they do not, returns
// an error that asks the operator to choose a directory.
StatusOr<Histories> OrderByLineage(const Catalog& catalog, const Histories& candidates) {
  const auto is_candidate = [&candidates](const StoredHistory* history) {
    return std::find(candidates.begin(), candidates.end(), history) != candidates.end();
  };
  for (const StoredHistory* newest : candidates) {
    const Histories lineage = LineageOf(catalog, *newest);
    Histories ordered;
    std::copy_if(lineage.begin(), lineage.end(), std::back_inserter(ordered), is_candidate);
    if (ordered.size() < candidates.size()) {
      continue;
    }
    for (size_t i = 0; lineage[i] != ordered.back(); ++i) {
      const Predecessor before = PredecessorOf(catalog, *lineage[i]);
      if (!before.history->error.ok() || before.history->last_seen > before.seen) {
        return MustChoose(
            candidates, fmt::format("history {} may have been in use after {} began",
                                    HistoryName(before.history->id), HistoryName(lineage[i]->id)));
      }
    }
    return ordered;
  }
  return MustChoose(candidates, "none of them is known to have replaced all the others");
}

// Whether the requested restore point lies before, within or after the range that one backup
// directory covers.
enum class Position { kBefore, kWithin, kAfter };

Position PositionOf(const Moment& moment, const StoredHistory& history, bool has_parent) {
  if (moment.time) {
    if (history.backups.empty() || *moment.time < history.backups.front().time) {
      return Position::kBefore;
    }
    return *moment.time <= history.last_seen ? Position::kWithin : Position::kAfter;
  }
  const int64_t first = has_parent ? history.record->history.first_revision : 0;
  if (moment.revision < first) {
    return Position::kBefore;
  }
  // `first` is the revision at which this cluster was restored. Do not count that revision as
  // kWithin. Without --bump-revision, the backups from before the restore contain the same
  // revision, so two backup directories would match.
  return moment.revision > first && moment.revision <= history.highest_revision ? Position::kWithin
                                                                                : Position::kAfter;
}

// Returns the backup directory of the cluster that was running at `moment`. `lineage` lists the
// directories of a cluster and of the clusters that it replaced through restores, newest first.
StatusOr<const StoredHistory*> FindMoment(const Histories& lineage, const Moment& moment) {
  if (!moment.time && moment.revision == 0) {
    return lineage.front();
  }
  Histories within, after;
  for (const StoredHistory* history : lineage) {
    const Position position = PositionOf(moment, *history, history != lineage.back());
    if (position != Position::kBefore) {
      (position == Position::kWithin ? within : after).push_back(history);
    }
  }
  if (within.size() > 1) {
    return MustChoose(within, "each of them has the requested moment");
  }
  if (!within.empty()) {
    return within.front();
  }
  // No backup directory covers the requested moment. Return the closest directory anyway, so that
  // Rebuild() fails with an error that says which range is available.
  return after.empty() ? lineage.back() : after.front();
}

StatusOr<HistoryChoice> ChooseAmong(const Catalog& catalog,
                                    const Histories& candidates,
                                    const Moment& moment) {
  Histories with_backup;
  for (const StoredHistory* history : candidates) {
    if (moment.backup &&
        std::binary_search(history->backups.begin(), history->backups.end(), *moment.backup)) {
      with_backup.push_back(history);
    }
  }
  if (with_backup.size() == 1) {
    return HistoryChoice{with_backup.front(), "it has the requested backup"};
  }
  MS_ASSIGN_OR_RETURN(const Histories lineage, OrderByLineage(catalog, candidates));
  MS_ASSIGN_OR_RETURN(const StoredHistory* const chosen, FindMoment(lineage, moment));
  if (chosen != lineage.front()) {
    return HistoryChoice{chosen, fmt::format("the requested moment is before history {} began",
                                             HistoryName(lineage.front()->id))};
  }
  const History& history = chosen->record->history;
  std::string reason =
      fmt::format("it was {} from history {}", NameOf(history.start), HistoryName(history.parent));
  if (chosen->record->replaced != 0) {
    reason += " in place of " + HistoryName(chosen->record->replaced);
  }
  return HistoryChoice{chosen, reason + ", which has written nothing since"};
}

std::string HowItBegan(const std::optional<HistoryRecord>& record) {
  if (!record) {
    return "origin not recorded";
  }
  const History& history = record->history;
  std::string out(NameOf(history.start));
  if (history.start == HistoryStart::kInherited) {
    out += " from etcd or an older Mainstay";
  } else if (history.parent != 0) {
    out += " from history " + HistoryName(history.parent);
  } else if (history.start == HistoryStart::kRestored) {
    out += " from a snapshot file";
  }
  if (history.first_revision != 0) {
    out += fmt::format(" at revision {}", history.first_revision);
  }
  return out + "; members " + GoQuote(record->members);
}

}  // namespace

StatusOr<StoredHistory> ReadHistory(Archive& archive) {
  StoredHistory out{.dir = archive.dir(), .id = archive.dir().id()};
  MS_RETURN_IF_ERROR(ReadLease(archive, &out));
  MS_ASSIGN_OR_RETURN(out.backups, archive.ListBackups());
  if (!out.backups.empty()) {
    MS_RETURN_IF_ERROR(ReadNewestManifest(archive, &out));
  }
  MS_ASSIGN_OR_RETURN(const std::vector<TimelineEnd> ends, archive.ListTimelineEnds(out.backups));
  for (const TimelineEnd& end : ends) {
    out.end = end.last;
    out.highest_revision = std::max(out.highest_revision, end.revision);
    out.last_seen = std::max(out.last_seen, end.last.time);
  }
  return out;
}

StatusOr<Catalog> ReadCatalog(objstore::Target& target, const FrameCodec& codec) {
  MS_ASSIGN_OR_RETURN(const std::vector<HistoryDir> dirs, Archive::ListDirs(target));
  Catalog out;
  for (const HistoryDir& dir : dirs) {
    Archive archive(target, codec, dir);
    StatusOr<StoredHistory> history = ReadHistory(archive);
    // Leave a directory out of the catalog if it holds nothing useful: no backup, no WAL segment,
    // no ID of the cluster that wrote it, and no damage to report.
    if (!history.ok()) {
      out.push_back({.dir = dir, .id = dir.id(), .error = history.status()});
    } else if (history->end.timeline != 0 || history->history_id() != 0 || !history->damage.ok()) {
      out.push_back(*std::move(history));
    }
  }
  for (StoredHistory& history : out) {
    const uint64_t id = history.history_id();
    const auto has_id = [id](const StoredHistory& other) { return other.history_id() == id; };
    if (id != 0 && std::count_if(out.begin(), out.end(), has_id) == 1) {
      history.id = id;
    }
  }
  return out;
}

const StoredHistory* FindHistory(const Catalog& catalog, uint64_t id) {
  const auto found = std::find_if(catalog.begin(), catalog.end(), [id](const StoredHistory& one) {
    return one.id == id || one.dir.id() == id;
  });
  return found == catalog.end() ? nullptr : &*found;
}

const StoredHistory* NewestSuccessor(const Catalog& catalog, const StoredHistory& history) {
  const StoredHistory* newest = nullptr;
  size_t longest = 0;
  for (const StoredHistory& other : catalog) {
    const Histories lineage = LineageOf(catalog, other);
    if (lineage.size() > longest &&
        std::find(lineage.begin() + 1, lineage.end(), &history) != lineage.end()) {
      newest = &other;
      longest = lineage.size();
    }
  }
  return newest;
}

std::string HistoryName(uint64_t id) {
  return fmt::format("{:016x}", id);
}

std::string DescribeHistory(const StoredHistory& history) {
  std::string out = fmt::format("{} in {}: ", HistoryName(history.id), history.dir.Path());
  if (!history.error.ok()) {
    return out + fmt::format("unreadable ({})", Message(history.error));
  }
  if (history.history_id() != 0 && history.history_id() != history.id) {
    out += fmt::format("a diverged copy of history {}; ", HistoryName(history.history_id()));
  }
  out += HowItBegan(history.record);
  if (history.backups.empty()) {
    out += fmt::format("; no backup; last seen {} at revision {}", TimeText(history.last_seen),
                       history.highest_revision);
  } else {
    const Label& oldest = history.backups.front();
    out += fmt::format("; {} to {}; revisions {} to {}", TimeText(oldest.time),
                       TimeText(history.last_seen), oldest.revision, history.highest_revision);
  }
  if (history.keys) {
    // Tell the operator if the key count comes from the newest backup and may be outdated. A
    // current count comes from the backup lease, a status file that the cluster rewrites every few
    // seconds. An older Mainstay wrote neither the count nor `revision` to that file.
    const bool current = history.lease && history.lease->revision != 0;
    out += fmt::format("; {} keys{}", *history.keys, current ? "" : " in the newest backup");
  }
  return history.damage.ok() ? out : out + fmt::format("; {}", Message(history.damage));
}

StatusOr<Histories> FilterHistories(const Catalog& catalog, const HistoryFilter& filter) {
  if (catalog.empty()) {
    return NotFound("the target has no backup");
  }
  Histories all, passed;
  for (const StoredHistory& history : catalog) {
    all.push_back(&history);
    // The flag --history can select a directory in two ways: by the directory's own ID, or by the
    // history ID (a cluster identifier that changes with each restore) stored in it. A history ID
    // can match several directories, because copies of a cluster share the ID but write to separate
    // directories.
    const bool named = !filter.history || history.dir.id() == *filter.history ||
                       (history.history_id() == *filter.history &&
                        FindHistory(catalog, *filter.history) == nullptr) ||
                       history.id == *filter.history;
    if (named && filter.cluster.value_or(history.dir.cluster) == history.dir.cluster) {
      passed.push_back(&history);
    }
  }
  if (passed.empty()) {
    return NotFound(BelowList(all, filter.history ? "--history must name one of them"
                                                  : "--cluster-id must name the cluster of one of "
                                                    "them, which begins its directory's name"));
  }
  return passed;
}

StatusOr<HistoryChoice> ChooseHistory(const Catalog& catalog,
                                      const HistoryFilter& filter,
                                      const Moment& moment) {
  MS_ASSIGN_OR_RETURN(const Histories candidates, FilterHistories(catalog, filter));
  HistoryChoice choice{candidates.front(), filter.history   ? "--history names it"
                                           : filter.cluster ? "--cluster-id names it"
                                                            : "the target has no other"};
  if (candidates.size() > 1) {
    MS_ASSIGN_OR_RETURN(choice, ChooseAmong(catalog, candidates, moment));
  }
  const StoredHistory& chosen = *choice.history;
  MS_RETURN_IF_ERROR(chosen.error);
  if (chosen.backups.empty() && candidates.size() > 1) {
    return NotFound(BelowList(
        candidates, fmt::format("history {} has no backup yet; wait for its first one, or accept "
                                "the loss of its writes and choose another with --history ID",
                                HistoryName(chosen.id))));
  }
  for (const StoredHistory& other : catalog) {
    if (&other != &chosen && other.history_id() != 0 && other.history_id() == chosen.history_id()) {
      choice.reason += fmt::format("; {} is a diverged copy of it", HistoryName(other.id));
    }
  }
  return choice;
}

StatusOr<int64_t> HighestRelatedRevision(const Catalog& catalog, const StoredHistory& history) {
  const auto bootstrapped = [](const StoredHistory& one) {
    return one.record && one.record->history.start == HistoryStart::kBootstrapped;
  };
  const StoredHistory& root = *LineageOf(catalog, history).back();
  int64_t highest = 0;
  for (const StoredHistory& other : catalog) {
    // Skip `other` if it provably never had the same clients as `history`, because its revisions
    // then do not matter. To decide, trace both back through their restores to their original
    // clusters. Both originals must have started empty, or else one could be a restore of the
    // other. They must also have different cluster IDs. Equal IDs mean equal peer URLs, so one
    // cluster probably replaced the other on the same machines.
    const StoredHistory& other_root = *LineageOf(catalog, other).back();
    if (bootstrapped(root) && bootstrapped(other_root) &&
        root.dir.cluster != other_root.dir.cluster) {
      continue;
    }
    if (!other.error.ok()) {
      return Unavailable(fmt::format(
          "the highest revision of history {} is unknown: {}; try again, or move {} off the target",
          HistoryName(other.id), Message(other.error), other.dir.Path()));
    }
    highest = std::max(highest, other.highest_revision);
  }
  return highest;
}

uint64_t BumpAbove(int64_t revision, int64_t highest, uint64_t bump) {
  MS_CHECK(bump > 0);
  if (highest <= revision || bump > INT64_MAX / 2) {
    // Return `bump` unchanged. Either `revision` is already high enough, or `bump` is so large that
    // the restore will reject it anyway.
    return bump;
  }
  const uint64_t needed = static_cast<uint64_t>(highest - revision) + (bump + 1) / 2;
  return (needed + bump - 1) / bump * bump;
}

}  // namespace mainstay::backup
