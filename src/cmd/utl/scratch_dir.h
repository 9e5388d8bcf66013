// ScratchDir: a private temporary directory that is removed however the program ends.
//
// Role     A child process removes it once the program and all its other children are gone. That
//          covers SIGKILL too, which matters because the directory holds unencrypted data.
// Threads  Make() forks, so it must run before any thread is started.
#pragma once

#include <sys/types.h>

#include <memory>
#include <string>
#include <utility>

#include "base/common/status.h"

namespace mainstay::cli {

class ScratchDir {
 public:
  // An empty `parent` means $TMPDIR, /var/tmp or /tmp.
  static StatusOr<std::unique_ptr<ScratchDir>> Make(std::string parent);
  ScratchDir(const ScratchDir&) = delete;
  ScratchDir& operator=(const ScratchDir&) = delete;
  ~ScratchDir();

  const std::string& path() const { return path_; }

 private:
  ScratchDir(std::string path, pid_t cleaner, int pipe)
      : path_(std::move(path)), cleaner_(cleaner), pipe_(pipe) {}

  const std::string path_;
  const pid_t cleaner_;
  const int pipe_;  // the cleaner waits until every copy of it is closed
};

}  // namespace mainstay::cli
