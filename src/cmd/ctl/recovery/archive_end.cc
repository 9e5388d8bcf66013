#include "cmd/ctl/recovery/archive_end.h"

#include <fmt/format.h>

#include <algorithm>
#include <optional>
#include <utility>
#include <vector>

#include "backup/restore/succession.h"
#include "base/common/coding.h"
#include "base/common/text.h"
#include "cmd/utl/snapshot_source.h"
#include "store/snapshot/bolt_reader.h"

namespace mainstay::cmd {
namespace {

// Returns the term of the last entry that the snapshot file contains.
StatusOr<uint64_t> TermOfSnapshot(const std::string& path) {
  MS_ASSIGN_OR_RETURN(const auto file, PosixFileSystem().Open(path, OpenMode::kRead));
  MS_ASSIGN_OR_RETURN(snapshot::BoltReader reader, snapshot::BoltReader::Open(*file));
  StatusOr<uint64_t> term = DataLoss("the backup records no Raft term");
  const auto find = [&term](std::string_view bucket, std::string_view key, std::string_view value) {
    if (bucket == "meta" && key == "term" && value.size() == sizeof(uint64_t)) {
      term = LoadBE64(value.data());
    }
    return absl::OkStatus();
  };
  MS_RETURN_IF_ERROR(reader.Walk([](std::string_view) { return absl::OkStatus(); }, find, "key"));
  return term;
}

// Returns FailedPrecondition if several directories on the target have the lineage ID `id`. They
// have other entries under the same indexes, so a discarded one could seem ahead of the survivors.
Status CheckHasNoCopies(const backup::Catalog& catalog, uint64_t id) {
  std::vector<std::string> copies;
  for (const backup::StoredLineage& stored : catalog) {
    if (stored.lineage_id() == id) {
      copies.push_back(backup::DescribeLineage(stored));
    }
  }
  return copies.size() <= 1
             ? absl::OkStatus()
             : FailedPrecondition(
                   "diverged copies of this cluster share the target. Choose the one that the "
                   "survivors wrote with --lineage. After a revert, that is the diverged copy:\n "
                   " " +
                   Join(copies, "\n  "));
}

// Returns the archived entry at `index`, or nullopt if the archived WAL of `timeline` lacks it.
StatusOr<std::optional<raft::Entry>> ArchivedEntryAt(backup::Archive& archive,
                                                     uint32_t timeline,
                                                     Index index) {
  MS_ASSIGN_OR_RETURN(
      const std::vector<backup::Label> later,
      archive.ListSegments({.timeline = timeline, .index = index.value() - 1}, timeline + 1));
  const auto label = std::ranges::find_if(
      later, [index](const backup::Label& one) { return one.first <= index.value(); });
  if (label == later.end()) {
    return std::nullopt;
  }
  MS_ASSIGN_OR_RETURN(const backup::ArchivedSegment segment, archive.ReadSegment(*label));
  const auto entry = std::ranges::find(segment.entries, index, &raft::Entry::index);
  return entry != segment.entries.end() ? std::optional(*entry) : std::nullopt;
}

// Returns true if the archive has the last committed request of the newest survivor, and false if
// nothing shows that. Returns FailedPrecondition if it contradicts any survivor, whose writes a
// restore would silently replace with those that a revert has discarded.
StatusOr<bool> ContinuesSurvivors(backup::Archive& archive,
                                  uint32_t timeline,
                                  const Survivors& survivors) {
  bool is_proved = false;
  for (const Survivor& one : survivors.found) {
    for (const auto& [mark, term] : one.last_requests) {
      MS_ASSIGN_OR_RETURN(const std::optional<raft::Entry> archived,
                          ArchivedEntryAt(archive, timeline, mark.index));
      if (!archived) {
        continue;
      }
      if (member::MarkOf(*archived) == mark) {
        is_proved |= &one == &survivors.Newest();
      } else if (!term || *term == archived->term) {
        return FailedPrecondition(fmt::format(
            "they are of another history, because their entry {} differs from that of {}. The "
            "hosts were probably reverted. To continue from the backups and give up the "
            "survivors' writes, see docs/restore.md",
            mark.index.value(), survivors.Name(one.identity.member)));
      }
    }
  }
  return is_proved;
}

}  // namespace

StatusOr<ArchiveEnd> ReadArchiveEnd(const FlagSet& flags,
                                    const Survivors& survivors,
                                    const std::string& scratch) {
  MS_ASSIGN_OR_RETURN(const std::string url, FindBackupUrl(flags));
  MS_ASSIGN_OR_RETURN(const OpenedBackups backups, OpenBackups(flags, url));
  MS_ASSIGN_OR_RETURN(backup::LineageFilter filter, ReadLineageFilter(flags));
  MemberIdentity own{.place = "the survivors"};
  for (const Survivor& survivor : survivors.found) {
    own.cluster = std::max(own.cluster, survivor.identity.cluster);
    own.lineage = std::max(own.lineage, survivor.identity.lineage);
  }
  if (!filter.lineage && own.lineage != 0) {
    MS_RETURN_IF_ERROR(CheckHasNoCopies(backups.catalog, own.lineage));
    filter.lineage = own.lineage;
  } else if (!filter.cluster && own.cluster != 0) {
    filter.cluster = ClusterId(own.cluster);
  }
  const backup::Moment latest{.confirmed = true};
  MS_ASSIGN_OR_RETURN(const backup::LineageChoice choice,
                      backup::ChooseLineage(backups.catalog, filter, latest));
  const backup::StoredLineage& stored = *choice.lineage;
  MS_RETURN_IF_ERROR(stored.error);
  MS_RETURN_IF_ERROR(CheckSameLineage(
      {own, {"the backup target", 0, stored.dir.cluster.value(), stored.lineage_id()}}));
  if (const auto* const successor = backup::Succession(backups.catalog).SuccessorOf(stored);
      successor != nullptr && !flags.Changed("lineage")) {
    return FailedPrecondition(
        fmt::format("the cluster was already recovered, as lineage {}. To give that lineage up, "
                    "add --lineage {}",
                    backup::LineageName(successor->id), backup::LineageName(stored.id)));
  }
  ArchiveEnd end{url,
                 stored.id,
                 stored.end.index,
                 stored.highest_revision,
                 stored.highest_revision,
                 stored.last_seen};
  if (end.index > survivors.CommitIndex()) {
    MS_ASSIGN_OR_RETURN(const RebuiltState rebuilt,
                        RebuildChosen(backups, choice, latest, scratch + "/archive.db"));
    end.index = rebuilt.index;
    end.revision = rebuilt.revision;
    const auto gap =
        std::ranges::find(rebuilt.doubts, backup::Doubt::Kind::kGap, &backup::Doubt::kind);
    end.doubt = gap != rebuilt.doubts.end() ? gap->text : "";
    // By Raft's election rule, a log that does not end before a committed entry contains it.
    MS_ASSIGN_OR_RETURN(const uint64_t term, TermOfSnapshot(scratch + "/archive.db"));
    end.is_newest = end.index > survivors.CommitIndex() &&
                    survivors.Newest().last_entry < std::pair(term, end.index);
    if (end.is_newest) {
      backup::Archive archive = backups.archive(stored);
      MS_ASSIGN_OR_RETURN(end.continues_survivor,
                          ContinuesSurvivors(archive, rebuilt.base.label.timeline, survivors));
    }
  }
  return end;
}

}  // namespace mainstay::cmd
