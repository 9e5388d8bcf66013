// backup::MemberSource: what backups need of a running member. They only read it.
//
// Threads  Any. Calls may block.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "member/backup/archive.h"
#include "member/datadir/pinned_state.h"

namespace mainstay::backup {

// The member's applied state at one moment.
struct LogHead {
  LogPoint point{};
  // The log has the entry at `point`, so all that it has up to there is committed. A member may
  // apply an entry before its own log has it, and an installed snapshot leaves the log empty.
  bool in_log = false;
  int64_t revision = 0;
  int64_t keys = 0;
  WallTime time{0};
  bool auth_enabled = false;
};

class MemberSource {
 public:
  struct Condition {
    bool sound = false;  // its store and its log can be trusted
    bool disk_stalled = false;
    bool leads_others = false;
    bool corrupt_alarm = false;
  };

  virtual ~MemberSource() = default;
  virtual Condition condition() const = 0;
  // As server::Server::history().
  virtual History history() const = 0;
  // Returns the names of the cluster's members, separated by commas.
  virtual std::string member_names() const = 0;
  // Waits until the member has applied all that the cluster had committed at the call.
  virtual Status CatchUp(const WorkControl& control) = 0;
  virtual server::PinnedState Pin() const = 0;
  // As server::Server::ReadLog().
  virtual StatusOr<std::vector<raft::Entry>> ReadLog(Index from,
                                                     Index to,
                                                     size_t bytes_max) const = 0;
};

int64_t CountKeys(const mvcc::ReadView& view);

// Waits up to two seconds for the log to reach the pinned state. `last` is an earlier result,
// which saves that work if nothing was applied since.
StatusOr<LogHead> FindLogHead(const MemberSource& member,
                              const server::PinnedState& state,
                              const LogHead& last,
                              const Clock& clock,
                              const WorkControl& control);

// Returns the point at `index` in the member's WAL. It has no fingerprint if the WAL lacks the
// entries. Fails if the disk does, because that says nothing about the WAL.
StatusOr<LogPoint> PointAt(const MemberSource& member, uint64_t index);

enum class Relation {
  kOwn,      // The member's WAL has the same entries up to the point.
  kForeign,  // It has other entries there, or the cluster has not come that far.
  kUnknown,  // It does not reach back to the point, or the point has no fingerprint.
};
// Says whether `point` is in the member's history. Errors are those of PointAt().
// REQUIRES: `point` was read from the target before the member caught up to `head`.
StatusOr<Relation> RelationOf(const MemberSource& member,
                              const LogHead& head,
                              const LogPoint& point);

// The position after a backup or an archived WAL segment.
struct ArchivedEnd {
  LogPoint point{};
  bool auth_enabled = false;  // false also if it is not known
  Status damage{};            // If the object is unreadable, the point has no fingerprint.
};
// Reads the object's end. Fails only if the target or the member's disk does.
StatusOr<ArchivedEnd> ReadEnd(Archive& archive, const MemberSource& member, const Label& label);

}  // namespace mainstay::backup
