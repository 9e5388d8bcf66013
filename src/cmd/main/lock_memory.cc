#include "cmd/main/lock_memory.h"

#include <sys/mman.h>
#include <sys/resource.h>

#include <cerrno>
#include <string_view>

namespace mainstay::cmd::main {

Status LockMemory() {
  constexpr std::string_view kAdvice = "--memory-mlock needs CAP_IPC_LOCK or 'ulimit -l unlimited'";
  rlimit limit{};
  if (::mlockall(MCL_CURRENT | MCL_FUTURE | MCL_ONFAULT) != 0 ||
      ::getrlimit(RLIMIT_MEMLOCK, &limit) != 0) {
    return ErrnoStatus(kAdvice, errno);
  }
  if (limit.rlim_cur == RLIM_INFINITY) {
    return absl::OkStatus();
  }
  // Test whether this process is privileged to exceed the limit on locked memory, by mapping more
  // memory than the limit allows. An unprivileged process must give up now. It would otherwise
  // crash later, when an allocation reaches the limit.
  const size_t size = limit.rlim_cur + 1;
  void* const probe = ::mmap(nullptr, size, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
  if (probe == MAP_FAILED) {
    if (errno != EAGAIN) {
      return absl::OkStatus();
    }
    ::munlockall();
    return FailedPrecondition(kAdvice);
  }
  ::munmap(probe, size);
  return absl::OkStatus();
}

}  // namespace mainstay::cmd::main
