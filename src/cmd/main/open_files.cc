#include "cmd/main/open_files.h"

#include <sys/resource.h>

#include <algorithm>
#include <cerrno>

#include "base/common/log.h"

namespace mainstay::cmd::main {

StatusOr<OpenFileShares> ClaimOpenFiles(size_t connections_max) {
  // The minimum number of file descriptors that are kept for uses other than accepted connections.
  // etcd keeps the same number.
  constexpr rlim_t kReservedMin = 150;
  constexpr rlim_t kReservedMax = 2048;
  rlimit files{};
  if (::getrlimit(RLIMIT_NOFILE, &files) != 0) {
    return ErrnoStatus("getrlimit", errno);
  }
  if (const rlimit raised{files.rlim_max, files.rlim_max};
      ::setrlimit(RLIMIT_NOFILE, &raised) == 0) {
    files = raised;
  } else {
    const Status status = ErrnoStatus("setrlimit", errno);
    MS_LOG(kWarn, "failed to raise the limit on open files").Error(Message(status));
  }
  if (files.rlim_cur <= kReservedMin) {
    return FailedPrecondition(
        "file descriptor limit of etcd process is too low; please set higher");
  }
  const rlim_t reserved = std::clamp(files.rlim_cur / 6, kReservedMin, kReservedMax);
  return OpenFileShares{.connections = std::min<size_t>(files.rlim_cur - reserved, connections_max),
                        .store = static_cast<int>(reserved / 4)};
}

}  // namespace mainstay::cmd::main
