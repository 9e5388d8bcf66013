// Fault injection for mutation tests. Each fault is a known bug of systems like this one, and the
// simulator must find them all (docs/testing.md, "Mutation tests"). In all other builds MS_FAULT()
// is the constant `false`.
//
//   if (!MS_FAULT(kSkipSync)) { ...sync... }
#pragma once

#ifdef MAINSTAY_PLANTED_FAULTS

#include <cstdint>

// FAULT(name, what goes wrong)
#define MS_PLANTED_FAULTS(FAULT)                                                            \
  FAULT(kSkipSync, "the log is written, but never synced")                                  \
  FAULT(kSkipDirSync, "the name of a new log segment is not synced")                        \
  FAULT(kCommitOldTerm, "entries of earlier terms commit by counting copies")               \
  FAULT(kAckBeforeDurable, "followers acknowledge what is not on disk yet")                 \
  FAULT(kVoteBeforeDurable, "a vote leaves before it is on disk")                           \
  FAULT(kCountOwnEarly, "the leader counts its own copy before it is on disk")              \
  FAULT(kReuseReadId, "all rounds of reads have the same id")                               \
  FAULT(kReadWithoutQuorum, "a leader answers reads without asking whether it still leads") \
  FAULT(kReadOldTerm, "a new leader answers reads before it has committed anything")        \
  FAULT(kIgnoreUpToDate, "candidates with a shorter log are elected")                       \
  FAULT(kReadBeforeApply, "a read is answered before its index is applied")                 \
  FAULT(kRevokeUnfenced, "a deposed leader ends a lease by way of its successor")           \
  FAULT(kEarlyRevision, "a header names the revision after the newest")                     \
  FAULT(kHashOtherRevision, "members compare their hashes at different revisions")          \
  FAULT(kLoseTombstone, "compaction drops a delete at exactly the compacted revision")      \
  FAULT(kLoseBoundary, "compaction drops what was newest at the compacted revision")        \
  FAULT(kGuardSeesDeleted, "the guard of a transaction goes by the past of a deleted key")  \
  FAULT(kNoExtension, "a new leader grants leases no time")                                 \
  FAULT(kRenewExpired, "a lease can be renewed when its end has come")                      \
  FAULT(kForgetAttachment, "after a restart a lease does not know its keys")                \
  FAULT(kLeaveLastKey, "the end of a lease leaves one of its keys behind")                  \
  FAULT(kJoinLate, "a watch joins the live ones one revision late")                         \
  FAULT(kJoinEarly, "a watch joins the live ones one revision early")                       \
  FAULT(kProgressAhead, "a watch is told of progress beyond what it was sent")              \
  FAULT(kAdmitAnyHistory, "a member of an older history is admitted")                       \
  FAULT(kSplitRevision, "a watch message ends in the middle of a revision")

namespace mainstay {

enum class Planted : uint8_t {
  kNone,
#define MS_PLANTED_NAME(name, what) name,
  MS_PLANTED_FAULTS(MS_PLANTED_NAME)
#undef MS_PLANTED_NAME
};

// Chosen before a run; constant while it lasts.
inline Planted planted = Planted::kNone;

}  // namespace mainstay

#define MS_FAULT(fault) (::mainstay::planted == ::mainstay::Planted::fault)
#else
#define MS_FAULT(fault) false
#endif
