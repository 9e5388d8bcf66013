// backup::MemberSource is the read-only interface through which backups access a running member.
// This file also has helpers that locate positions in the member's WAL.
//
// Threads     The methods are thread-safe and may block.
#pragma once

#include <cstdint>
#include <functional>
#include <string>
#include <vector>

#include "backup/environment.h"
#include "backup/format/archive.h"
#include "member/datadir/pinned_state.h"

namespace mainstay::backup {

// The Raft log position of the member's last applied entry, and a summary of the store at that
// position.
struct LogHead {
  LogPoint point{};
  // True if the member's WAL contains the entry at `point`. All WAL entries up to `point` are then
  // known to be committed. False if the member applied the entry before writing it to its own WAL,
  // or if installing a snapshot emptied the WAL.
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
    std::string difference{};  // See LineageRecord.
    bool is_shadow = false;
    // On a shadow, the first revision that `corrupt_alarm` or `difference` puts in doubt, or 0.
    int64_t first_doubted_revision = 0;
    bool etcd_is_restored = false;  // On a shadow, the result of IsLogTooShort() for etcd.
    int64_t parent_revision = 0;    // See ShadowVerdict.
    // If a shadow lacks a change of etcd's users, this is when they were last equal. Otherwise 0.
    WallTime users_outdated_since{0};
  };

  virtual ~MemberSource() = default;
  virtual Condition condition() const = 0;
  // Returns the ID and the origin (such as a bootstrap or a restore) of the member's data. See
  // member::Server::lineage().
  virtual Lineage lineage() const = 0;
  // Returns the names of the cluster's members, separated by commas.
  virtual std::string member_names() const = 0;
  // Sets `peers` and `token_id` in `record`.
  virtual void DescribePeers(LineageRecord& /*record*/) const {}
  // Tells the member that the backups have its history up to `revision`.
  virtual void OnArchived(int64_t /*revision*/) {}
  // Calls `then` whenever a compaction begins. See member::Server::OnCompaction().
  virtual void OnCompaction(const std::function<void()>& /*then*/) {}
  // Waits until the member has applied every entry that was committed before the call.
  virtual Status CatchUp(const WorkControl& control) = 0;
  // Returns a consistent view of the member's applied state. See member::Server::PinState().
  virtual member::PinnedState Pin() const = 0;
  // Reads entries from the member's WAL. See member::Server::ReadLog().
  virtual StatusOr<std::vector<raft::Entry>> ReadLog(Index from,
                                                     Index to,
                                                     size_t bytes_max) const = 0;
};

// Returns the number of keys in `view`.
int64_t CountKeys(const mvcc::ReadView& view);

// Returns the Raft log position of the last entry applied in `state`, with a summary of the store.
// Waits up to two seconds for that entry to reach the WAL. `last` is the previous result, which is
// reused if nothing has been applied since.
StatusOr<LogHead> FindLogHead(const MemberSource& member,
                              const member::PinnedState& state,
                              const LogHead& last,
                              const Environment& env,
                              const WorkControl& control);

// Returns the Raft log position (index and identifying hash) of the entry at `index` in the
// member's WAL. The hash is empty if the WAL lacks the entries needed to compute it. Returns an
// error if reading the disk fails.
StatusOr<LogPoint> PointAt(const MemberSource& member, uint64_t index);

// Whether a Raft log position that was read from the backup target is part of this member's own
// Raft log.
enum class Relation {
  kOwn,  // The member's WAL has the same entry at that position.
  // The position comes from another cluster's Raft log. Either the member's WAL has a different
  // entry there, or the member's own cluster has not reached that index yet.
  kForeign,
  // No comparison is possible. The member's WAL no longer has the entry, or the position has no
  // hash (LogPoint::fingerprint).
  kUnknown,
};
// Returns whether `point` is part of the member's own Raft log. Fails if reading the WAL fails.
// REQUIRES: The caller first read `point` from the backup target, and only then caught up with the
// cluster and computed `head`. That order ensures that a `point` beyond `head` comes from another
// cluster.
StatusOr<Relation> RelationOf(const MemberSource& member,
                              const LogHead& head,
                              const LogPoint& point);

// The Raft log position of the last entry in a full backup or an archived WAL segment.
struct ArchivedEnd {
  LogPoint point{};
  bool auth_enabled = false;  // True only if authentication is known to be enabled at `point`.
  // Not OK if the backup or WAL segment is unreadable. `point.fingerprint` is then empty.
  Status damage{};
};
// Returns the Raft log position at which the backup or WAL segment `label` ends. Fails only if the
// backup target cannot be reached or the member's disk fails.
StatusOr<ArchivedEnd> ReadEnd(Archive& archive, const MemberSource& member, const Label& label);

}  // namespace mainstay::backup
