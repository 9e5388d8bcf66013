// This header lists the checks that a client's write meets, in their order. Every member must apply
// a committed entry in the same way, whatever its flags, and even if it runs etcd. So a check that
// depends on one member's settings or load must come before the proposal (decision D107).
//
// The event loop makes the checks that need the client's call (api/rpc, api/etcd). They are in
// etcd's order, so that a request with two faults gets the same error as from etcd:
//    1. The member is a ready voter with a healthy store, and has a leader if the call requires
//       one.
//    2. The write fits the quota, if the quota works as in etcd, through a stored NOSPACE alarm. It
//       does so while a member runs etcd, which knows only that alarm. It also does so below
//       16 MiB, because tests use such quotas to provoke the alarm. Otherwise kNoSpace. With
//       authentication, only Admit() makes this check, so that a denied write raises no alarm.
//    3. The request is valid, and a transaction is not too expensive and gets the memory for its
//       operations. One request could otherwise stall every member's applier.
//    4. The member is not stalled (StallGuard). Otherwise it sends the client to another member.
//    5. The client has logged in, and has the permission (Authorizer). A member that is about to
//       deny either first catches up with the leader, because it may not have applied the login or
//       the grant yet. This check precedes 7 to 9, so that a denied write cannot cause an emergency
//       compaction.
// AdmissionChecks::Admit() then runs on the same thread. The writes of other handlers, such as
// those of locks, can reach it without check 2, so it makes that check too. Of check 1, it repeats
// only that the member is not stopping and that its store is healthy. Otherwise a write would wait
// for an applier that has stopped. Then come these checks:
//    6. The entry would crash no etcd member, and it is within --max-request-bytes. A shadow
//       refuses all writes here, except for publishing its own attributes.
//    7. The write fits its prefix quota (QuotaChecker, kPrefixQuota), or the budget for leases or
//       for users (WriteExaminer, kNoSpace). Its keys are not too long for the memory.
// In the next two checks, the raft thread can make a write wait. It refuses the write with
// kTooManyRequests if the queues are full or after 5 seconds, or with kNoLeader without a leader:
//    8. It is the turn of the write's connection, and the applier is not far behind
//       (WriteScheduler). This keeps one client's flood from delaying all others.
//    9. The store, and the disks and the memory of a quorum, have space (SpaceGate). The write
//       waits if space is being freed. Otherwise kNoSpace.
// The write is now admitted. It can wait until its deadline for the following (member/replication):
//   10. There is a leader, which is not handing over, and has memory and disk space for the entry.
//       Raft would otherwise drop the proposal, and the client would wait until it times out.
// The applier makes the checks on which all members must agree (member/apply). Their outcome
// depends on the entries before the write, which are not known until it is committed:
//   11. No alarm forbids the write, the client still has the permission, and the lease or key that
//       the write refers to exists. A write that stores more than its own size, such as a range
//       delete, also waits for disk space (ExpansionGuard). A committed entry cannot be refused, so
//       a full disk would otherwise stop the member at that entry, again after every restart.
//
// Threads     All methods of AdmissionChecks are thread-safe, and never read the disk.
#pragma once

#include <string_view>

#include "member/admission/write_examiner.h"
#include "member/request/proposal.h"

namespace mainstay::member {

class AdmissionChecks {
 public:
  AdmissionChecks(const Options& options,
                  const SharedState& shared,
                  const SpaceState& space,
                  WriteExaminer& examiner)
      : options_(options), shared_(shared), space_(space), examiner_(examiner) {}

  // Calls CheckServing(), makes the checks 2, 6 and 7 on `write`, which holds the entry for
  // `proposal`, and returns the first error. Fills in `write.claim` for check 9.
  Admission Admit(const Proposal& proposal, PendingProposal& write);

  // Returns kStopped or kStoreFault if the member serves no requests, and otherwise kOk.
  Error CheckServing() const;
  // Returns true if `request` fails check 2. The caller must then raise the NOSPACE alarm.
  bool ExceedsEtcdQuota(RequestKind kind, std::string_view request) const;
  // Makes check 6, which also applies to the member's own proposals. `id` is that of the request.
  Error CheckEntry(const Proposal& proposal, uint64_t id) const;

 private:
  const Options& options_;
  const SharedState& shared_;
  const SpaceState& space_;
  WriteExaminer& examiner_;
};

}  // namespace mainstay::member
