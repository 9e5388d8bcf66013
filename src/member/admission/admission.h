// This header lists every reason for which a client's write waits or is refused, in the order in which
// a write meets them. docs/internals/life-of-a-put.md has the same list.
//
// The event loop makes the checks that need the client's call (api/rpc):
//    1. The member is ready, and the client has logged in.
//    2. The request is valid (mvcc::CheckPut() and its siblings).
//    3. The member is not stalled (StallGuard). Otherwise it sends the client to another member.
//    4. The client has the permission (Authorizer).
// AdmissionChecks then runs on the same thread:
//    5. The member is not stopping, and its store is not faulty.        kStopped, kStoreFault
//    6. Where the quota works as in etcd, the write fits into it.       kNoSpace
//    7. Every member can apply the entry, and it is not too large.      kRequestTooLarge and others
//    8. The write fits its prefix quota, or the budget for leases or    kPrefixQuota, kNoSpace
//       users (WriteExaminer, QuotaChecker).
// The raft thread holds a write for at most 5 seconds, and then refuses it with kTooManyRequests:
//    9. It is the turn of the write's connection (WriteScheduler).
//   10. The store and the disks have space for it (SpaceGate).          kNoSpace
// The applier makes the checks on which all members must agree (member/apply/state_machine.cc):
//   11. No alarm forbids the write, and the client still has the permission.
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

  // Makes the checks 5 to 8 on `write`, which holds the entry for `proposal`. Fills in its claim.
  Admission Admit(const Proposal& proposal, PendingProposal& write);

  // Makes check 5, which also applies to reads.
  Error CheckServing() const;
  // Returns true if `request` fails check 6. The caller must then raise the NOSPACE alarm.
  bool ExceedsEtcdQuota(RequestKind kind, std::string_view request) const;
  // Makes check 7, which also applies to the member's own proposals. `id` is that of the request.
  Error CheckEntry(const Proposal& proposal, uint64_t id) const;

 private:
  const Options& options_;
  const SharedState& shared_;
  const SpaceState& space_;
  WriteExaminer& examiner_;
};

}  // namespace mainstay::member
