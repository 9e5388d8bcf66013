#include "cmd/utl/scratch_dir.h"

#include <sys/wait.h>
#include <unistd.h>

#include <cerrno>
#include <csignal>
#include <cstdlib>
#include <memory>
#include <string>
#include <utility>

#include "base/env/file_system.h"
#include "cmd/cli/command.h"

namespace mainstay::cli {
namespace {

// The body of the cleaner process. It waits for end-of-file on `pipe`, removes `path`, and exits.
[[noreturn]] void CleanUpAfter(int pipe, const std::string& path) {
  ::setsid();
  for (const int signal : {SIGINT, SIGTERM, SIGHUP, SIGQUIT}) {
    std::signal(signal, SIG_IGN);
  }
  char byte = 0;
  while (::read(pipe, &byte, 1) < 0 && errno == EINTR) {
  }
  const Status status = PosixFileSystem().RemoveTree(path);
  std::_Exit(status.ok() ? kExitOk : Fail(kExitError, Message(status)));
}

}  // namespace

StatusOr<std::unique_ptr<ScratchDir>> ScratchDir::Make(std::string parent) {
  if (parent.empty()) {
    const char* const chosen = std::getenv("TMPDIR");  // NOLINT(concurrency-mt-unsafe)
    // Prefer /var/tmp, because /tmp is often in memory and snapshots can be large.
    parent = chosen != nullptr && *chosen != '\0' ? chosen
             : ::access("/var/tmp", W_OK) == 0    ? "/var/tmp"
                                                  : "/tmp";
  }
  std::string path = parent + "/mainstay-scratch-XXXXXX";
  if (::mkdtemp(path.data()) == nullptr) {
    return ErrnoStatus("make a scratch directory in " + parent, errno);
  }
  int ends[2] = {-1, -1};
  const pid_t cleaner = ::pipe(ends) == 0 ? ::fork() : -1;
  const int error = errno;
  if (cleaner == 0) {
    ::close(ends[1]);
    CleanUpAfter(ends[0], path);
  }
  ::close(ends[0]);
  if (cleaner < 0) {
    ::close(ends[1]);
    ::rmdir(path.c_str());
    return ErrnoStatus("fork", error);
  }
  return std::unique_ptr<ScratchDir>(new ScratchDir(std::move(path), cleaner, ends[1]));
}

ScratchDir::~ScratchDir() {
  ::close(pipe_);
  while (::waitpid(cleaner_, nullptr, 0) < 0 && errno == EINTR) {
  }
}

}  // namespace mainstay::cli
