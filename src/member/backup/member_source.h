// backup::MemberSource is the read-only interface through which backups access a running member.
// This file also has helpers that locate positions in the member's WAL.
//
// Threads     The methods are thread-safe and may block.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "member/backup/archive.h"
#include "member/datadir/pinned_state.h"

namespace mainstay::backup {

// The member's applied position at one moment, and a summary of its state there.
struct LogHead {
  LogPoint point{};
  // True if the member's WAL contains the entry at `point`, which proves that all its entries up to
  // there are committed. It can be false because a member may apply an entry before writing it to
  // its own WAL, and because installing a snapshot empties the WAL.
  bool in_log = false;
  int64_t revision = 0;
  int64_t keys = 0;
  WallTime time{0};
  bool auth_enabled = false;
};

class MemberSource {
 public:
  // The member's current health and role.
  struct Condition {
    bool healthy = false;  // Neither the store nor the WAL is damaged.
    bool disk_stalled = false;
    bool leads_others = false;  // The member is the leader, and the cluster has other members.
    bool corrupt_alarm = false;
  };

  virtual ~MemberSource() = default;
  virtual Condition condition() const = 0;
  // Returns the member's cluster history. See server::Server::history().
  virtual History history() const = 0;
  // Returns the names of the cluster's members, separated by commas.
  virtual std::string member_names() const = 0;
  // Waits until the member has applied every entry that was committed before the call.
  virtual Status CatchUp(const WorkControl& control) = 0;
  // Returns a consistent view of the member's applied state. See server::Server::PinState().
  virtual server::PinnedState Pin() const = 0;
  // Reads entries from the member's WAL. See server::Server::ReadLog().
  virtual StatusOr<std::vector<raft::Entry>> ReadLog(Index from,
                                                     Index to,
                                                     size_t bytes_max) const = 0;
};

// Returns the number of keys in `view`.
int64_t CountKeys(const mvcc::ReadView& view);

// Returns the LogHead for `state`. Waits up to two seconds for the WAL to contain the last applied
// entry. `last` is an earlier result, which is reused if nothing has been applied since.
StatusOr<LogHead> FindLogHead(const MemberSource& member,
                              const server::PinnedState& state,
                              const LogHead& last,
                              const Clock& clock,
                              const WorkControl& control);

// Returns the position at `index` in the member's WAL. Its fingerprint is empty if the WAL lacks
// the necessary entries. A disk error is returned as an error, because it does not show whether the
// WAL has them.
StatusOr<LogPoint> PointAt(const MemberSource& member, uint64_t index);

// How a position from the backup target relates to the member's own Raft log.
enum class Relation {
  kOwn,  // The member's WAL has the same entries up to the position.
  kForeign,  // The WAL has different entries there, or the cluster has not reached that index.
  kUnknown,  // The WAL does not reach back to the position, or the position has no fingerprint.
};
// Returns whether `point` is part of the member's history. Fails if PointAt() fails.
// REQUIRES: `point` was read from the target before the member caught up to `head`.
StatusOr<Relation> RelationOf(const MemberSource& member,
                              const LogHead& head,
                              const LogPoint& point);

// The position at the end of a full backup or an archived WAL segment.
struct ArchivedEnd {
  LogPoint point{};
  bool auth_enabled = false;  // True only if authentication is known to be enabled at `point`.
  Status damage{};  // The error if the object is unreadable. `point` then has no fingerprint.
};
// Returns the position at the end of the object `label`. Fails only if the target cannot be reached
// or the member's disk fails.
StatusOr<ArchivedEnd> ReadEnd(Archive& archive, const MemberSource& member, const Label& label);

}  // namespace mainstay::backup
