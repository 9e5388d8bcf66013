#include "backup/scheduler/placement.h"

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <optional>
#include <utility>
#include <vector>

#include "fmt/format.h"

#include "base/common/coding.h"
#include "base/common/sha256.h"

namespace mainstay::backup {
namespace {

// Maximum number of backup directories for one cluster and its copies. A cluster that runs on
// copied data has the same IDs as the original, but needs its own directory once its writes differ.
constexpr int kDirsPerIdMax = 64;
constexpr std::chrono::seconds kHistoryIdWait{10};
constexpr int kProofRounds = 6;
constexpr std::chrono::seconds kProofWaitExtra{2};
constexpr int kParentFailuresMax = 5;

// Returns all directories that a cluster may use on the backup target. `id` is its history ID (a
// cluster identifier that changes with each restore). There are several directories, because
// clusters that run on copies of the same data share both IDs but must not mix their backups.
// NewDir() picks the first unused directory in this list.
std::vector<HistoryDir> DirsFor(ClusterId cluster, uint64_t id) {
  std::vector<HistoryDir> out = {{cluster, id}};
  for (int number = 2; number <= kDirsPerIdMax; ++number) {
    const std::string seed = fmt::format("{:016x} {:016x} {}", cluster.value(), id, number);
    out.push_back({cluster, LoadBE64(Sha256Of(seed).data())});
  }
  return out;
}

}  // namespace

Placement::Placement(objstore::Target& target,
                     const FrameCodec& codec,
                     MemberSource& member,
                     ClusterId cluster,
                     const Environment& env,
                     std::chrono::nanoseconds round)
    : target_(target),
      codec_(codec),
      member_(member),
      cluster_(cluster),
      env_(env),
      round_(round) {}

StatusOr<std::optional<Destination>> Placement::Find(const WorkControl& control) {
  const History history = member_.history();
  MS_ASSIGN_OR_RETURN(std::vector<Candidate> candidates, ReadCandidates(history));
  // Catch up with the cluster after reading the backup target, not before. This member then has
  // every entry that its own cluster can have archived. So a backup with a higher Raft index must
  // come from a different cluster.
  if (!member_.CatchUp(control).ok()) {
    return std::nullopt;
  }
  MS_ASSIGN_OR_RETURN(head_, FindLogHead(member_, member_.Pin(), head_, env_, control));
  for (Candidate& candidate : candidates) {
    MS_ASSIGN_OR_RETURN(candidate.relation, Classify(candidate, history));
  }
  Destination destination{.dir = {}, .record = {.history = history}};
  if (const Candidate* const chosen = Choose(candidates, history)) {
    destination.dir = chosen->stored.dir;
    destination.record.Complete(chosen->stored.record);
  } else if (ShouldWait(candidates, history)) {
    return std::nullopt;
  } else {
    MS_ASSIGN_OR_RETURN(destination.dir, NewDir(candidates, history));
  }
  MS_RETURN_IF_ERROR(ObserveParent(&destination.record));
  return destination;
}

void Placement::Confirm(const HistoryDir& dir) {
  confirmed_ = dir;
  waiting_since_.reset();
}

StatusOr<std::vector<Placement::Candidate>> Placement::ReadCandidates(const History& history) {
  std::vector<HistoryDir> dirs = DirsFor(cluster_, history.id);
  if (history.id != 0 && history.start == HistoryStart::kInherited) {
    const std::vector<HistoryDir> without_id = DirsFor(cluster_, 0);
    dirs.insert(dirs.end(), without_id.begin(), without_id.end());
  }
  MS_ASSIGN_OR_RETURN(const std::vector<HistoryDir> listed, Archive::ListDirs(target_));
  std::vector<Candidate> out;
  for (const HistoryDir& dir : dirs) {
    // Skip a directory that is missing from the listing. The listing may be stale, so never skip
    // the two most likely directories: the one named after `history.id`, and the one without a
    // suffix.
    if (dir.suffix != history.id && dir.suffix != 0 &&
        std::find(listed.begin(), listed.end(), dir) == listed.end()) {
      continue;
    }
    Archive archive(target_, codec_, dir);
    Candidate candidate;
    MS_ASSIGN_OR_RETURN(candidate.stored, ReadHistory(archive));
    if (candidate.stored.end.timeline != 0) {
      MS_ASSIGN_OR_RETURN(const ArchivedEnd end, ReadEnd(archive, member_, candidate.stored.end));
      candidate.end = end.point;
    }
    if (!candidate.stored.empty()) {
      out.push_back(std::move(candidate));
    }
  }
  return out;
}

StatusOr<Relation> Placement::Classify(const Candidate& candidate, const History& history) const {
  const StoredHistory& stored = candidate.stored;
  if (stored.history_id() != 0 && history.id != 0 && stored.history_id() != history.id) {
    return Relation::kForeign;
  }
  MS_ASSIGN_OR_RETURN(const Relation of_end, RelationOf(member_, head_, candidate.end));
  MS_ASSIGN_OR_RETURN(const Relation of_lease,
                      RelationOf(member_, head_, stored.lease ? stored.lease->point : LogPoint{}));
  if (of_end == Relation::kForeign || of_lease == Relation::kForeign) {
    return Relation::kForeign;
  }
  return of_end == Relation::kOwn ? of_end : of_lease;
}

const Placement::Candidate* Placement::Choose(const std::vector<Candidate>& candidates,
                                              const History& history) const {
  std::vector<const Candidate*> with_own_id;
  const Candidate* confirmed = nullptr;
  for (const Candidate& candidate : candidates) {
    const StoredHistory& stored = candidate.stored;
    if (candidate.relation == Relation::kOwn) {
      return &candidate;
    }
    if (candidate.relation == Relation::kForeign) {
      continue;
    }
    if (stored.dir == confirmed_) {
      confirmed = &candidate;
    }
    if (history.id != 0 && (stored.history_id() == history.id || stored.dir.suffix == history.id)) {
      with_own_id.push_back(&candidate);
    }
  }
  // No directory's last archived entry was found in this member's WAL, which would have proved that
  // the directory belongs to this cluster. The WAL may have dropped that entry, for example during
  // a long outage of the backup target. Fall back to the directory from the last Confirm() call.
  // Failing that, use the directory that matches `history.id`, if there is exactly one.
  return confirmed == nullptr && with_own_id.size() == 1 ? with_own_id.front() : confirmed;
}

bool Placement::ShouldWait(const std::vector<Candidate>& candidates, const History& history) {
  const MonoTime now = env_.clock.Now();
  waiting_since_ = waiting_since_.value_or(now);
  std::chrono::nanoseconds wait = history.id == 0 ? kHistoryIdWait : std::chrono::seconds(0);
  for (const Candidate& candidate : candidates) {
    if (candidate.relation != Relation::kUnknown) {
      continue;
    }
    wait = std::max<std::chrono::nanoseconds>(wait, kProofRounds * round_ + kProofWaitExtra);
    // Someone is still writing backups to this directory, possibly a member of this cluster. This
    // member can tell only by finding an archived request in its own WAL. So while its WAL holds no
    // request yet, restart the waiting period at each new write to the directory.
    if (head_.point.fingerprint.empty() && candidate.stored.last_seen > others_seen_) {
      others_seen_ = candidate.stored.last_seen;
      waiting_since_ = now;
    }
  }
  return now - *waiting_since_ < wait;
}

StatusOr<HistoryDir> Placement::NewDir(const std::vector<Candidate>& candidates,
                                       const History& history) {
  for (const HistoryDir& dir : DirsFor(cluster_, history.id)) {
    if (std::none_of(candidates.begin(), candidates.end(),
                     [&dir](const Candidate& used) { return used.stored.dir == dir; })) {
      return dir;
    }
  }
  return FailedPrecondition(fmt::format(
      "the target has {} diverged copies of history {}; remove those that are no longer needed",
      kDirsPerIdMax, HistoryName(history.id)));
}

Status Placement::ObserveParent(HistoryRecord* record) {
  if (record->history.parent == 0 || record->parent_seen != WallTime(0)) {
    return absl::OkStatus();
  }
  MS_ASSIGN_OR_RETURN(Catalog catalog, ReadCatalog(target_, codec_));
  // Remove this cluster's own backup directories from the catalog. Another member may have created
  // one already. The code below would mistake that directory for an earlier restore of the same
  // original cluster.
  std::erase_if(catalog, [record](const StoredHistory& other) {
    return other.history_id() != 0 && other.history_id() == record->history.id;
  });
  const StoredHistory* const parent = FindHistory(catalog, record->history.parent);
  if (parent != nullptr && parent->error.ok()) {
    record->parent_seen = parent->last_seen;
    if (const StoredHistory* const replaced = NewestSuccessor(catalog, *parent)) {
      record->replaced = replaced->id;
      record->replaced_seen = replaced->last_seen;
    }
    return absl::OkStatus();
  }
  // This cluster was restored from another cluster's backups, but those backups were not found.
  // They may be in an unreadable directory, so return the read error a few times to make the caller
  // retry. Then give up, so that new backups can start. A later restore will then be unable to
  // choose a directory without the flag --history.
  for (const StoredHistory& history : catalog) {
    if (!history.error.ok() && parent_failures_ < kParentFailuresMax) {
      ++parent_failures_;
      return history.error;
    }
  }
  return absl::OkStatus();
}

}  // namespace mainstay::backup
