// Helpers that keep a startup with a wrong configuration from leaving anything behind, and that
// explain the failure to the operator.
//
// Threads     These functions run on the main thread and may block on the disk.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "base/common/status.h"
#include "cmd/main/config.h"
#include "store/membership/cluster.h"

namespace mainstay::main {

// Returns FailedPrecondition unless this process can write to or create the directory `path`. The
// error names `flag` and the directory's owner. Does not create anything.
Status CheckDirectoryAccess(std::string_view flag, const std::string& path);

// Removes what a failed startup created before it got as far as creating a member: empty
// directories, the lock file, and the certificates of --auto-tls and --peer-auto-tls. It never
// removes a member's data.
class StartCleanup {
 public:
  // Records which of those paths do not exist yet. Construct it before startup begins.
  explicit StartCleanup(const Config& config);
  // Removes the recorded paths. Does nothing while any process, including this one, holds the lock
  // on the data directory.
  void Run() const;

 private:
  void RecordIfAbsent(const std::string& path);

  const std::string member_dir_;
  std::vector<std::string> absent_;  // The recorded paths. Each comes before its parent directory.
};

// A step of startup, with the message and the advice to log if that step fails.
struct StartStep {
  std::string_view message;
  std::string_view advice;
};
// Returns `step`, with a more specific message or advice if `error` has a well-known cause.
StartStep ExplainFailure(StartStep step, const Status& error);

// Logs a warning for each bootstrap flag that was set and disagrees with `cluster`, the membership
// that is stored in the data directory. `self` is this member's ID.
void WarnOfContradictingFlags(const Config& config, const membership::View& cluster, MemberId self);

}  // namespace mainstay::main
