// Works out the members of the cluster that `mainstayutl restore` creates, and which of them this
// machine is. The sources are the flags, the server's ETCD_* variables and the backup. A flag always
// wins. If the other sources disagree, the operator must decide, because a wrong guess would split
// the cluster.
//
// Threads     The functions block, and are called from the main thread.
// Errors      Every error tells the operator which flag resolves it.
#pragma once

#include <string>
#include <vector>

#include "base/common/status.h"
#include "cmd/cli/flags.h"
#include "cmd/utl/restore_plan.h"
#include "member/datadir/initial_cluster.h"
#include "member/datadir/restore.h"

namespace mainstay::cmd {

// The server's default for --initial-cluster-token.
inline constexpr char kDefaultClusterToken[] = "etcd-cluster";

// The members of the restored cluster.
struct NewCluster {
  member::UrlsByName members;
  std::string token;
  // The peer URLs of the backup's learners and of its members that never started. They are not
  // restored, because a restored member would be a voter. Empty if --initial-cluster was given.
  std::vector<std::string> left_out{};
};

// Returns the members from --initial-cluster, or else from the snapshot file `snapshot`. In the
// second case, fails if they differ from ETCD_INITIAL_CLUSTER or from `last_names`. These are the
// names that the cluster last reported to the backup target, or an empty string.
StatusOr<NewCluster> ChooseNewCluster(const FlagSet& flags,
                                      const std::string& snapshot,
                                      const std::string& last_names);
// Returns the members that `plan` was made for. They must be given by the same flags or by the same
// snapshot as in the run that made the plan.
StatusOr<NewCluster> FindPlannedCluster(const FlagSet& flags,
                                        const std::string& snapshot,
                                        const RestorePlan& plan);

// Sets the name, the initial cluster and the token in `member`. Fails if this machine's name or
// address does not match a member of `cluster`.
Status IdentifyNewMember(const FlagSet& flags, const NewCluster& cluster, member::Options* member);

}  // namespace mainstay::cmd
