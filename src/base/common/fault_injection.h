// Deliberate bugs for mutation testing. Each fault is a typical bug in a system like this one, and
// the simulator must detect every one of them (see docs/internals/simulator.md).
//
// MS_FAULT(name) is true while that fault is enabled. It is the constant `false` unless the build
// defines MAINSTAY_PLANTED_FAULTS. For example:
//
//   if (!MS_FAULT(kSkipSync)) { ...sync... }
#pragma once

#ifdef MAINSTAY_PLANTED_FAULTS

#include <cstdint>

// Expands FAULT(name, description) once for each fault.
#define MS_PLANTED_FAULTS(FAULT)                                                             \
  FAULT(kSkipSync, "the WAL is written but never synced")                                    \
  FAULT(kSkipDirSync, "the directory is not synced after a WAL segment is created")          \
  FAULT(kCommitOldTerm, "entries of earlier terms are committed by counting replicas")       \
  FAULT(kAckBeforeDurable, "followers acknowledge entries that are not on disk yet")         \
  FAULT(kVoteBeforeDurable, "a vote is sent before it is on disk")                           \
  FAULT(kCountOwnEarly, "the leader counts its own copy before it is on disk")               \
  FAULT(kReuseReadId, "all ReadIndex rounds use the same ID")                                \
  FAULT(kReadWithoutQuorum, "a leader serves reads without confirming its leadership")       \
  FAULT(kReadOldTerm, "a new leader serves reads before it commits an entry of its term")    \
  FAULT(kIgnoreUpToDate, "a candidate with an outdated log can be elected")                  \
  FAULT(kReadBeforeApply, "a read is served before its read index is applied")               \
  FAULT(kRevokeUnfenced, "a deposed leader revokes a lease through the new leader")          \
  FAULT(kEarlyRevision, "a response header reports a revision that does not exist yet")      \
  FAULT(kHashOtherRevision, "members compare their hashes at different revisions")           \
  FAULT(kLoseTombstone, "compaction drops a delete at exactly the compacted revision")       \
  FAULT(kLoseBoundary, "compaction drops a key's newest version at the compacted revision")  \
  FAULT(kGuardSeesDeleted, "a transaction compares against an old version of a deleted key") \
  FAULT(kNoExtension, "a new leader does not restart the TTLs of leases")                    \
  FAULT(kRenewExpired, "an expired lease can be renewed")                                    \
  FAULT(kForgetAttachment, "keys are not attached to their leases after a restart")          \
  FAULT(kLeaveLastKey, "revoking a lease leaves one of its keys behind")                     \
  FAULT(kJoinLate, "a watcher skips a revision when it becomes synced")                      \
  FAULT(kJoinEarly, "a watcher repeats a revision while it catches up")                      \
  FAULT(kProgressAhead, "a progress notification runs ahead of the events sent")             \
  FAULT(kAdmitAnyLineage, "a member of an older lineage is admitted")                        \
  FAULT(kCountAnyDirectory, "a directory counts although it does not hold its place")        \
  FAULT(kTakeMovedPlace, "the old host of a moved member takes its place")                   \
  FAULT(kQuorumNeedsAllLinks, "one peer with a working leader does not prove a quorum")      \
  FAULT(kRestoreStopsQuorum, "a restored member stops a serving quorum")                     \
  FAULT(kSkipValueSync, "the value log is not synced before RocksDB creates a table file")   \
  FAULT(kCollectLiveValue, "garbage collection frees a value that is still live")            \
  FAULT(kCheckpointAhead, "an index checkpoint that is ahead of the WAL is used")            \
  FAULT(kArchiveSkipsEntry, "an archived WAL segment skips an entry")                        \
  FAULT(kStoreFullAlarm, "a full store raises a stored alarm, which outlasts its cause")     \
  FAULT(kCompactTooMuch, "an emergency compaction frees three times the needed space")       \
  FAULT(kIgnoreDisk, "writes are accepted although the disk is almost full")                 \
  FAULT(kReservePerKey, "each key has a reserve of its own")                                 \
  FAULT(kAppendDuplicate, "a leader appends a repeated proposal again")                      \
  FAULT(kIgnoreStampTerm, "a proposal is appended after the term of its stamp")              \
  FAULT(kReproposeEarly, "a proposal is repeated as soon as there is a new leader")          \
  FAULT(kReproposeAfterSnapshot, "a proposal is repeated although a snapshot may hold it")   \
  FAULT(kSplitRevision, "a watch message ends in the middle of a revision")

namespace mainstay {

enum class Planted : uint8_t {
  kNone,
#define MS_PLANTED_NAME(name, what) name,
  MS_PLANTED_FAULTS(MS_PLANTED_NAME)
#undef MS_PLANTED_NAME
};

// The deliberate bug that is switched on, to test that the simulator detects it. The value is set
// before a simulator run and does not change during the run.
inline Planted planted = Planted::kNone;

}  // namespace mainstay

#define MS_FAULT(fault) (::mainstay::planted == ::mainstay::Planted::fault)
#else
#define MS_FAULT(fault) false
#endif
