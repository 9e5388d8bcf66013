// Helpers for a startup that fails because of a wrong configuration. They detect such a
// configuration early, remove the files that the failed startup created, and explain the failure to
// the operator.
//
// Threads     These functions run on the main thread and may block on the disk.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "base/common/status.h"
#include "base/env/file_system.h"
#include "cmd/config/config.h"
#include "member/state/options.h"
#include "store/membership/cluster.h"

namespace mainstay::cmd::main {

// Returns FailedPrecondition unless this process can write to or create the directory `path`. The
// error names `flag` and the directory's owner. Does not create anything.
Status CheckDirectoryAccess(std::string_view flag, const std::string& path);

// Returns FailedPrecondition if the member would be created or converted in the directory where k0s,
// RKE2 or k3s keeps its own etcd. These distributions need etcd's database file when they restart.
// Only logs a warning if etcd can no longer use the directory, because a refusal would then stop a
// working member. Does not change anything. See decision D177.
Status CheckDistribution(FileSystem& files, const member::Options& options);

// Removes the leftovers of a startup that failed before it created a member on disk. These are the
// new empty directories, the lock file, and the certificates of --auto-tls and --peer-auto-tls. A
// member's data is never removed.
class StartCleanup {
 public:
  // Records which paths do not exist yet, among those that startup may create. Construct this
  // object before startup begins.
  explicit StartCleanup(const Config& config);
  // Removes the files and directories that did not exist when this object was constructed. Does
  // nothing while any process, including this one, holds the lock on the data directory, because
  // the directory is then in use.
  void Run() const;

 private:
  void RecordIfAbsent(const std::string& path);

  const std::string member_dir_;
  // The paths that did not exist before startup. Each comes before its parent directory, so that
  // they can be removed in this order.
  std::vector<std::string> absent_;
};

// A step of startup, with the message and the advice to log if that step fails.
struct StartStep {
  std::string_view message;
  std::string_view advice;
};
inline constexpr StartStep kListen{"failed to listen", "check the --listen-*-urls flags"};

// Returns `step`, with a more specific message or advice if `error` has a well-known cause.
StartStep ExplainFailure(StartStep step, const Status& error);

// Logs a line for each bootstrap flag that was set and disagrees with `cluster`, the membership
// that is stored in the data directory. `self` is this member's ID.
void LogContradictingFlags(const Config& config, const membership::View& cluster, MemberId self);

}  // namespace mainstay::cmd::main
