// The entries of a log that no leader proposed: those with which a cluster begins, and those with
// which a member leaves all others behind (--force-new-cluster).
//
// Threads  The caller's, before the member starts.
// Errors   InvalidArgument: the options name no such member. FailedPrecondition: this member was
//          removed from its cluster. Status of the disk.
// Sources  etcd: server/etcdserver/bootstrap.go.
#pragma once

#include <vector>

#include "base/common/status.h"
#include "member/datadir/durable_log.h"
#include "member/state/options.h"
#include "raft/types.h"
#include "store/membership/cluster.h"

namespace mainstay::server {

// Who a member without a log is.
struct NewMember {
  LogIdentity ids;
  // The founders of a new cluster; none when it joins one that runs.
  std::vector<membership::Member> founders;
};
StatusOr<NewMember> NewMemberFrom(const Options& options);

// As etcd writes a cluster's first moment: each founder as a committed entry of term 1.
std::vector<raft::Entry> FirstEntries(std::vector<membership::Member> founders);
Status WriteFirstEntries(RecoveredLog& log, std::vector<raft::Entry> entries);

// Drops entries that are not known to be committed, then writes committed entries that leave this
// member as the only one, a voter. `members` is what the store holds, up to `applied`.
Status WriteLastMember(const membership::View& members,
                       Index applied,
                       const Options& options,
                       RecoveredLog& log);

// The members that WriteLastMember() removed by these entries.
std::vector<MemberId> ForcedOut(const std::vector<raft::Entry>& entries, Index commit);

}  // namespace mainstay::server
