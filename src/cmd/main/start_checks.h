// What keeps a start with a wrong configuration harmless, and explains it to the operator.
//
// Threads  The main thread. The functions touch the disk.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "base/common/status.h"
#include "cmd/main/config.h"
#include "store/membership/cluster.h"

namespace mainstay::main {

// Returns FailedPrecondition, with the owner of the directory, unless this process may write to
// `path` or create it. `flag` names the path in the error. Creates nothing.
Status CheckDirectoryAccess(std::string_view flag, const std::string& path);

// Removes what a failed start has created before it created a member: empty directories, the lock
// file, and the certificates of --auto-tls and --peer-auto-tls. It never removes a member's data.
class StartCleanup {
 public:
  // Notes which of those paths do not exist yet.
  explicit StartCleanup(const Config& config);
  // Does nothing while a process, this one included, holds the lock of the data directory.
  void Run() const;

 private:
  void NoteIfAbsent(const std::string& path);

  const std::string member_dir_;
  std::vector<std::string> absent_;  // each path comes before its parent
};

// A step of the start, as the last log line describes it if the step fails.
struct StartStep {
  std::string_view message;
  std::string_view advice;
};
// Returns `step`, with a more specific message or advice where `error` has a well-known cause.
StartStep ExplainFailure(StartStep step, const Status& error);

// Logs a warning for each bootstrap flag that was set and disagrees with `cluster`, the membership
// in the data directory. `self` is this member's ID.
void WarnOfContradictingFlags(const Config& config, const membership::View& cluster, MemberId self);

}  // namespace mainstay::main
