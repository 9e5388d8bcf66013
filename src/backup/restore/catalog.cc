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

using Lineages = std::vector<const StoredLineage*>;

Status ReadLease(Archive& archive, StoredLineage* out) {
  const StatusOr<BackupLeaseRecord> lease = ReadBackupLease(archive);
  if (!lease.ok()) {
    if (!IsBadObject(lease.status())) {
      return lease.status();
    }
    out->damage = absl::IsNotFound(lease.status()) ? absl::OkStatus() : lease.status();
    return absl::OkStatus();
  }
  out->lease = *lease;
  out->record = lease->lineage;
  out->last_seen = lease->as_of;
  out->highest_revision = lease->revision;
  if (lease->revision != 0) {
    out->keys = lease->keys;
  }
  return absl::OkStatus();
}

Status ReadNewestManifest(Archive& archive, StoredLineage* out) {
  const StatusOr<Manifest> manifest = archive.ReadManifest(out->backups.back());
  if (!manifest.ok()) {
    out->damage.Update(manifest.status());
    return IsBadObject(manifest.status()) ? absl::OkStatus() : manifest.status();
  }
  out->keys = out->keys.value_or(manifest->keys);
  if (out->record) {
    out->record->Complete(manifest->lineage);
  } else {
    out->record = manifest->lineage;
  }
  return absl::OkStatus();
}

// The backups of an old cluster that a newer cluster has replaced, for example through a restore.
struct Predecessor {
  const StoredLineage* lineage = nullptr;  // Null if the predecessor is not on the backup target.
  // The time of the old cluster's last write to the backup target, as the newer cluster recorded it
  // when it started. A later write shows that the old cluster kept running.
  WallTime seen{0};
};

// Returns the cluster that `successor` replaced. Normally that is the cluster A from whose backup
// `successor` was restored. But if an earlier restore of A had already created a cluster B, then
// `successor` replaced B, and the function returns B.
Predecessor PredecessorOf(const Catalog& catalog, const StoredLineage& successor) {
  const LineageRecord record = successor.record.value_or(LineageRecord{});
  for (const auto& [id, seen] : {std::pair(record.replaced, record.replaced_seen),
                                 std::pair(record.lineage.parent, record.parent_seen)}) {
    if (const StoredLineage* const found = id == 0 ? nullptr : FindLineage(catalog, id)) {
      return {found, seen};
    }
  }
  return {};
}

// Returns the backup directory `lineage`, then the directory of the cluster that it replaced
// through a restore, and so on. The list ends when a replaced cluster has no directory on the
// backup target.
Lineages AncestryOf(const Catalog& catalog, const StoredLineage& lineage) {
  Lineages out;
  for (const StoredLineage* next = &lineage;
       next != nullptr && std::find(out.begin(), out.end(), next) == out.end();
       next = PredecessorOf(catalog, *next).lineage) {
    out.push_back(next);
  }
  return out;
}

// Returns an error message that lists `lineages` and ends with `problem`.
std::string BelowList(const Lineages& lineages, std::string_view problem) {
  std::string out = "the target has these lineages:\n";
  for (const StoredLineage* lineage : lineages) {
    out += "  " + DescribeLineage(*lineage) + "\n";
  }
  return out.append(problem);
}

Status MustChoose(const Lineages& candidates, std::string_view why) {
  return FailedPrecondition(BelowList(
      candidates, fmt::format("{}; choose one with --lineage ID, or move away the directories of "
                              "those that are no longer needed",
                              why)));
}

// Sorts the backup directories in `candidates`, newest first. Their clusters must form a single
// chain, in which each cluster replaced the previous one through a restore. If they do not, returns
// an error that asks the operator to choose a directory.
StatusOr<Lineages> OrderByAncestry(const Catalog& catalog, const Lineages& candidates) {
  const auto is_candidate = [&candidates](const StoredLineage* lineage) {
    return std::find(candidates.begin(), candidates.end(), lineage) != candidates.end();
  };
  for (const StoredLineage* newest : candidates) {
    const Lineages ancestry = AncestryOf(catalog, *newest);
    Lineages ordered;
    std::copy_if(ancestry.begin(), ancestry.end(), std::back_inserter(ordered), is_candidate);
    if (ordered.size() < candidates.size()) {
      continue;
    }
    for (size_t i = 0; ancestry[i] != ordered.back(); ++i) {
      const Predecessor before = PredecessorOf(catalog, *ancestry[i]);
      if (!before.lineage->error.ok() || before.lineage->last_seen > before.seen) {
        return MustChoose(
            candidates, fmt::format("lineage {} may have been in use after {} began",
                                    LineageName(before.lineage->id), LineageName(ancestry[i]->id)));
      }
    }
    return ordered;
  }
  return MustChoose(candidates, "none of them is known to have replaced all the others");
}

// Whether the requested restore point lies before, within or after the range that one backup
// directory covers.
enum class Position { kBefore, kWithin, kAfter };

Position PositionOf(const Moment& moment, const StoredLineage& lineage, bool has_parent) {
  if (moment.time) {
    if (lineage.backups.empty() || *moment.time < lineage.backups.front().time) {
      return Position::kBefore;
    }
    return *moment.time <= lineage.last_seen ? Position::kWithin : Position::kAfter;
  }
  const int64_t first = has_parent ? lineage.record->lineage.first_revision : 0;
  if (moment.revision < first) {
    return Position::kBefore;
  }
  // `first` is the revision at which this cluster was restored. Do not count that revision as
  // kWithin. Without --bump-revision, the backups from before the restore contain the same
  // revision, so two backup directories would match.
  return moment.revision > first && moment.revision <= lineage.highest_revision ? Position::kWithin
                                                                                : Position::kAfter;
}

// Returns the backup directory of the cluster that was running at `moment`. `ancestry` lists the
// directories of a cluster and of the clusters that it replaced through restores, newest first.
StatusOr<const StoredLineage*> FindMoment(const Lineages& ancestry, const Moment& moment) {
  if (!moment.time && moment.revision == 0) {
    return ancestry.front();
  }
  Lineages within, after;
  for (const StoredLineage* lineage : ancestry) {
    const Position position = PositionOf(moment, *lineage, lineage != ancestry.back());
    if (position != Position::kBefore) {
      (position == Position::kWithin ? within : after).push_back(lineage);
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
  return after.empty() ? ancestry.back() : after.front();
}

StatusOr<LineageChoice> ChooseAmong(const Catalog& catalog,
                                    const Lineages& candidates,
                                    const Moment& moment) {
  Lineages with_backup;
  for (const StoredLineage* lineage : candidates) {
    if (moment.backup &&
        std::binary_search(lineage->backups.begin(), lineage->backups.end(), *moment.backup)) {
      with_backup.push_back(lineage);
    }
  }
  if (with_backup.size() == 1) {
    return LineageChoice{with_backup.front(), "it has the requested backup"};
  }
  MS_ASSIGN_OR_RETURN(const Lineages ancestry, OrderByAncestry(catalog, candidates));
  MS_ASSIGN_OR_RETURN(const StoredLineage* const chosen, FindMoment(ancestry, moment));
  if (chosen != ancestry.front()) {
    return LineageChoice{chosen, fmt::format("the requested moment is before lineage {} began",
                                             LineageName(ancestry.front()->id))};
  }
  const Lineage& lineage = chosen->record->lineage;
  std::string reason =
      fmt::format("it was {} from lineage {}", NameOf(lineage.start), LineageName(lineage.parent));
  if (chosen->record->replaced != 0) {
    reason += " in place of " + LineageName(chosen->record->replaced);
  }
  return LineageChoice{chosen, reason + ", which has written nothing since"};
}

std::string HowItBegan(const std::optional<LineageRecord>& record) {
  if (!record) {
    return "origin not recorded";
  }
  const Lineage& lineage = record->lineage;
  std::string out(NameOf(lineage.start));
  if (lineage.start == LineageStart::kInherited) {
    out += " from etcd";
  } else if (lineage.parent != 0) {
    out += " from lineage " + LineageName(lineage.parent);
  } else if (lineage.start == LineageStart::kRestored) {
    out += " from a snapshot file";
  }
  if (lineage.first_revision != 0) {
    out += fmt::format(" at revision {}", lineage.first_revision);
  }
  if (!record->difference.empty()) {
    out += "; DIFFERED from etcd " + EscapedText(record->difference);
  }
  return out + "; members " + GoQuote(record->members);
}

}  // namespace

StatusOr<StoredLineage> ReadLeaseAndBackups(Archive& archive) {
  StoredLineage out{.dir = archive.dir(), .id = archive.dir().id()};
  MS_RETURN_IF_ERROR(ReadLease(archive, &out));
  MS_ASSIGN_OR_RETURN(out.backups, archive.ListBackups());
  if (!out.backups.empty()) {
    MS_RETURN_IF_ERROR(ReadNewestManifest(archive, &out));
  }
  return out;
}

StatusOr<StoredLineage> ReadLineage(Archive& archive) {
  MS_ASSIGN_OR_RETURN(StoredLineage out, ReadLeaseAndBackups(archive));
  MS_ASSIGN_OR_RETURN(const std::vector<TimelineEnd> ends, archive.ListTimelineEnds(out.backups));
  for (const TimelineEnd& end : ends) {
    out.end = end.last;
    out.highest_revision = std::max(out.highest_revision, end.revision);
    out.last_seen = std::max(out.last_seen, end.last.time);
  }
  return out;
}

StatusOr<Catalog> ReadCatalog(objstore::Target& target, const FrameCodec& codec) {
  MS_ASSIGN_OR_RETURN(const std::vector<LineageDir> dirs, Archive::ListDirs(target));
  Catalog out;
  for (const LineageDir& dir : dirs) {
    Archive archive(target, codec, dir);
    StatusOr<StoredLineage> lineage = ReadLineage(archive);
    // Leave a directory out of the catalog if it holds nothing useful: no backup, no WAL segment,
    // no ID of the cluster that wrote it, and no damage to report.
    if (!lineage.ok()) {
      out.push_back({.dir = dir, .id = dir.id(), .error = lineage.status()});
    } else if (lineage->end.timeline != 0 || lineage->lineage_id() != 0 || !lineage->damage.ok()) {
      out.push_back(*std::move(lineage));
    }
  }
  for (StoredLineage& lineage : out) {
    const uint64_t id = lineage.lineage_id();
    const auto has_id = [id](const StoredLineage& other) { return other.lineage_id() == id; };
    if (id != 0 && std::count_if(out.begin(), out.end(), has_id) == 1) {
      lineage.id = id;
    }
  }
  return out;
}

const StoredLineage* FindLineage(const Catalog& catalog, uint64_t id) {
  const auto found = std::find_if(catalog.begin(), catalog.end(), [id](const StoredLineage& one) {
    return one.id == id || one.dir.id() == id;
  });
  return found == catalog.end() ? nullptr : &*found;
}

const StoredLineage* NewestSuccessor(const Catalog& catalog, const StoredLineage& lineage) {
  const StoredLineage* newest = nullptr;
  size_t longest = 0;
  for (const StoredLineage& other : catalog) {
    const Lineages ancestry = AncestryOf(catalog, other);
    if (ancestry.size() > longest &&
        std::find(ancestry.begin() + 1, ancestry.end(), &lineage) != ancestry.end()) {
      newest = &other;
      longest = ancestry.size();
    }
  }
  return newest;
}

std::string LineageName(uint64_t id) {
  return fmt::format("{:016x}", id);
}

std::string DescribeLineage(const StoredLineage& lineage) {
  std::string out = fmt::format("{} in {}: ", LineageName(lineage.id), lineage.dir.Path());
  if (!lineage.error.ok()) {
    return out + fmt::format("unreadable ({})", Message(lineage.error));
  }
  if (lineage.lineage_id() != 0 && lineage.lineage_id() != lineage.id) {
    out += fmt::format("a diverged copy of lineage {}; ", LineageName(lineage.lineage_id()));
  }
  out += HowItBegan(lineage.record);
  if (lineage.backups.empty()) {
    out += fmt::format("; no backup; last seen {} at revision {}", TimeText(lineage.last_seen),
                       lineage.highest_revision);
  } else {
    const Label& oldest = lineage.backups.front();
    out += fmt::format("; {} to {}; revisions {} to {}", TimeText(oldest.time),
                       TimeText(lineage.last_seen), oldest.revision, lineage.highest_revision);
  }
  if (lineage.keys) {
    // Tell the operator if the key count comes from the newest backup and may be outdated. A
    // current count comes from the backup lease, a status file that the cluster rewrites every few
    // seconds.
    const bool current = lineage.lease && lineage.lease->revision != 0;
    out += fmt::format("; {} keys{}", *lineage.keys, current ? "" : " in the newest backup");
  }
  return lineage.damage.ok() ? out : out + fmt::format("; {}", Message(lineage.damage));
}

StatusOr<Lineages> FilterLineages(const Catalog& catalog, const LineageFilter& filter) {
  if (catalog.empty()) {
    return NotFound("the target has no backup");
  }
  Lineages all, passed;
  for (const StoredLineage& lineage : catalog) {
    all.push_back(&lineage);
    // The flag --lineage can select a directory in two ways: by the directory's own ID, or by the
    // lineage ID stored in it. A lineage ID can match several directories, because copies of a
    // cluster share the ID but write to separate directories.
    const bool named = !filter.lineage || lineage.dir.id() == *filter.lineage ||
                       (lineage.lineage_id() == *filter.lineage &&
                        FindLineage(catalog, *filter.lineage) == nullptr) ||
                       lineage.id == *filter.lineage;
    if (named && filter.cluster.value_or(lineage.dir.cluster) == lineage.dir.cluster) {
      passed.push_back(&lineage);
    }
  }
  if (passed.empty()) {
    return NotFound(BelowList(all, filter.lineage ? "--lineage must name one of them"
                                                  : "--cluster-id must name the cluster of one of "
                                                    "them, which begins its directory's name"));
  }
  return passed;
}

StatusOr<LineageChoice> ChooseLineage(const Catalog& catalog,
                                      const LineageFilter& filter,
                                      const Moment& moment) {
  MS_ASSIGN_OR_RETURN(const Lineages candidates, FilterLineages(catalog, filter));
  LineageChoice choice{candidates.front(), filter.lineage   ? "--lineage names it"
                                           : filter.cluster ? "--cluster-id names it"
                                                            : "the target has no other"};
  if (candidates.size() > 1) {
    MS_ASSIGN_OR_RETURN(choice, ChooseAmong(catalog, candidates, moment));
  }
  const StoredLineage& chosen = *choice.lineage;
  MS_RETURN_IF_ERROR(chosen.error);
  if (chosen.backups.empty() && candidates.size() > 1) {
    return NotFound(BelowList(
        candidates, fmt::format("lineage {} has no backup yet; wait for its first one, or accept "
                                "the loss of its writes and choose another with --lineage ID",
                                LineageName(chosen.id))));
  }
  for (const StoredLineage& other : catalog) {
    if (&other != &chosen && other.lineage_id() != 0 && other.lineage_id() == chosen.lineage_id()) {
      choice.reason += fmt::format("; {} is a diverged copy of it", LineageName(other.id));
    }
  }
  return choice;
}

StatusOr<int64_t> HighestRelatedRevision(const Catalog& catalog, const StoredLineage& lineage) {
  const auto bootstrapped = [](const StoredLineage& one) {
    return one.record && one.record->lineage.start == LineageStart::kBootstrapped;
  };
  const StoredLineage& root = *AncestryOf(catalog, lineage).back();
  int64_t highest = 0;
  for (const StoredLineage& other : catalog) {
    // Skip `other` if it provably never had the same clients as `lineage`, because its revisions
    // then do not matter. To decide, trace both back through their restores to their original
    // clusters. Both originals must have started empty, or else one could be a restore of the
    // other. They must also have different cluster IDs. Equal IDs mean equal peer URLs, so one
    // cluster probably replaced the other on the same machines.
    const StoredLineage& other_root = *AncestryOf(catalog, other).back();
    if (bootstrapped(root) && bootstrapped(other_root) &&
        root.dir.cluster != other_root.dir.cluster) {
      continue;
    }
    if (!other.error.ok()) {
      return Annotate(
          absl::StatusCode::kUnavailable, other.error,
          fmt::format("the highest revision of lineage {} is unknown: ", LineageName(other.id)),
          fmt::format("; try again, or move {} off the target", other.dir.Path()));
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
