// backup::Placement: finds the directory on the target to which a member writes its backups.
//
// That is normally the directory named after the member's history ID. There are two exceptions.
// An inherited history continues in the directory that an older version wrote, if its WAL proves
// that those backups are its own. A copied or rolled-back data directory has the same history ID
// as the original, and gets a directory of its own when its WAL shows that the two have diverged.
//
// Invariants  I1 a directory is used only if it is empty, has this history ID and is not known to
//                have diverged, or is proven by the WAL. Silence never makes a member its owner.
//             I2 members of one history that see the same target choose the same directory.
// Threads     One at a time. It only reads the target.
// Sources     docs/on-disk-format.md, "Backups"; docs/decisions.md, D100.
#pragma once

#include <chrono>
#include <optional>
#include <vector>

#include "member/backup/catalog.h"
#include "member/backup/member_source.h"

namespace mainstay::backup {

struct Place {
  HistoryDir dir;
  HistoryRecord record;  // what the member knows of its history, completed from the target
};

class Placement {
 public:
  // Borrows all references. `round` is the time between two renewals of the backup lease.
  Placement(Target& target,
            const FrameCodec& packer,
            MemberSource& member,
            ClusterId cluster,
            const Clock& clock,
            std::chrono::nanoseconds round);

  // Returns the place, or nothing if the caller should ask again in the next round. That happens
  // without a quorum, and for a limited time before a new directory is begun: the history ID may
  // still arrive, or another member may prove that an existing directory is the right one.
  // Errors: those of Target and of MemberSource::ReadLog().
  StatusOr<std::optional<Place>> Find(const WorkControl& control);
  // Tells it that the member holds the lease of this directory, or has recognized the holder.
  void Confirm(const HistoryDir& dir);

 private:
  struct Candidate {
    StoredHistory stored;
    LogPoint end;  // of its last backup or WAL segment
    Relation relation = Relation::kUnknown;
  };

  // Reads those directories that are not empty and that this history may have written.
  StatusOr<std::vector<Candidate>> ReadCandidates(const History& history);
  StatusOr<Relation> Judge(const Candidate& candidate, const History& history) const;
  // Returns null if no candidate may be continued.
  const Candidate* Choose(const std::vector<Candidate>& candidates, const History& history) const;
  bool ShouldWait(const std::vector<Candidate>& candidates, const History& history);
  StatusOr<HistoryDir> NewDir(const std::vector<Candidate>& candidates, const History& history);
  // Notes in `record` when the parent history and its newest successor last wrote to the target.
  Status ObserveParent(HistoryRecord* record);

  Target& target_;
  const FrameCodec& packer_;
  MemberSource& member_;
  const ClusterId cluster_;
  const Clock& clock_;
  const std::chrono::nanoseconds round_;
  LogHead head_;
  std::optional<HistoryDir> confirmed_;
  std::optional<MonoTime> waiting_since_;
  WallTime others_seen_{0};  // the latest write to a candidate whose relation is unknown
  int parent_failures_ = 0;
};

}  // namespace mainstay::backup
