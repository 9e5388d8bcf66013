// backup::Placement finds the directory on the backup target to which a member writes.
//
// Normally that is the directory named after the member's history ID. There are two exceptions. A
// cluster that was upgraded from a version without history IDs continues in its old directory, if
// its WAL proves that those backups are its own. A copied or rolled-back data directory has the
// same history ID as the original, and gets a separate directory once its WAL shows that the two
// have diverged.
//
// Invariants  I1 A directory is used only if it is empty, if it has this history ID and is not
//                known to have diverged, or if the WAL proves that it belongs to this history. A
//                member never takes over a directory just because its writer has gone silent.
//             I2 Members of one history that see the same target choose the same directory.
// Threads     The class is not thread-safe. It only reads from the target.
// Sources     docs/internals/backup-format.md and decision D100.
#pragma once

#include <chrono>
#include <optional>
#include <vector>

#include "member/backup/catalog.h"
#include "member/backup/member_source.h"

namespace mainstay::backup {

// The directory that a member writes to, and the description of the history that it stores there.
struct Destination {
  HistoryDir dir;
  // What the member knows about its history, completed with information from the target.
  HistoryRecord record;
};

class Placement {
 public:
  // All references must outlive this object. `round` is the time between two renewals of the backup
  // lease.
  Placement(Target& target,
            const FrameCodec& codec,
            MemberSource& member,
            ClusterId cluster,
            const Clock& clock,
            std::chrono::nanoseconds round);

  // Returns the directory to write to, or nullopt if the caller should try again in the next round.
  // The result is nullopt while the cluster has no quorum. It is also nullopt for a limited time
  // before a new directory is started, because the member may still learn its history ID, or
  // another member may prove that an existing directory is the right one.
  // Errors of Target and MemberSource::ReadLog() are passed on.
  StatusOr<std::optional<Destination>> Find(const WorkControl& control);
  // Records that `dir` belongs to this history, because this member holds its backup lease or has
  // recognized the holder's position in its own WAL.
  void Confirm(const HistoryDir& dir);

 private:
  // An existing directory that may belong to this history.
  struct Candidate {
    StoredHistory stored;
    LogPoint end;  // The position at the end of the directory's last backup or WAL segment.
    Relation relation = Relation::kUnknown;
  };

  // Reads the non-empty directories that this history may have written.
  StatusOr<std::vector<Candidate>> ReadCandidates(const History& history);
  // Returns whether the candidate directory belongs to this member's history.
  StatusOr<Relation> Classify(const Candidate& candidate, const History& history) const;
  // Returns the candidate to continue writing to, or null if there is none.
  const Candidate* Choose(const std::vector<Candidate>& candidates, const History& history) const;
  // Returns true if it is too early to start a new directory.
  bool ShouldWait(const std::vector<Candidate>& candidates, const History& history);
  // Returns the first unused directory for `history`.
  StatusOr<HistoryDir> NewDir(const std::vector<Candidate>& candidates, const History& history);
  // Stores in `record` when the parent history and its newest successor last wrote to the target.
  Status ObserveParent(HistoryRecord* record);

  Target& target_;
  const FrameCodec& codec_;
  MemberSource& member_;
  const ClusterId cluster_;
  const Clock& clock_;
  const std::chrono::nanoseconds round_;
  LogHead head_;
  std::optional<HistoryDir> confirmed_;
  std::optional<MonoTime> waiting_since_;
  // The time of the latest write to any candidate whose relation is unknown.
  WallTime others_seen_{0};
  int parent_failures_ = 0;
};

}  // namespace mainstay::backup
