// Chooses and creates the directories of the member that `mainstayutl restore` writes.
//
// Invariants  I1 From Reserve() until the restore has ended, no member starts on the data directory.
//                This also holds if the process is killed.
//             I2 If another user owns a part of the paths, root touches them only as that user, who
//                could otherwise redirect root with a symbolic link. No file changes its owner.
// Threads     The functions block, and are called from the main thread. They change the effective
//             user of the whole process while they run.
// Errors      Every error tells the operator how to resolve it.
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "base/common/status.h"
#include "cmd/cli/flags.h"
#include "member/datadir/restore.h"

namespace mainstay::cmd {

class RestoredDirectories {
 public:
  // Takes the directories from the flags or the server's variables, and marks the data directory as
  // an unfinished restore. Fails if a directory is unknown, in use, not empty or not writable.
  // With --dry-run, marks nothing and accepts old data, which the operator moves aside later.
  static StatusOr<std::unique_ptr<RestoredDirectories>> Reserve(const FlagSet& flags);
  RestoredDirectories() = default;
  RestoredDirectories(const RestoredDirectories&) = delete;
  RestoredDirectories& operator=(const RestoredDirectories&) = delete;
  // Removes what Reserve() has created, unless Write() has succeeded.
  ~RestoredDirectories();

  // Returns options in which only data_dir and wal_dir are set.
  const member::Options& member() const { return member_; }
  // Returns the name of the user who owns the written files.
  std::string OwnerName() const;
  // Prints a warning if the data directory's disk has fewer than `bytes` free.
  void WarnIfShortOfSpace(uint64_t bytes) const;
  // Calls member::RestoreMember() as the owner. The snapshot file must be in a ScratchDir.
  Status Write(member::RestoreOptions options);

 private:
  Status CheckAndMark(bool dry_run);
  Status AsOwner(const std::function<Status()>& work) const;

  member::Options member_;
  uid_t user_ = 0;
  gid_t group_ = 0;
  std::vector<std::string> created_;  // Deepest first.
};

// Prints a warning if --data-dir or --wal-dir is not the directory in the server's variable.
void WarnIfServerLooksElsewhere(const FlagSet& flags);

}  // namespace mainstay::cmd
