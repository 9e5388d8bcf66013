// An LD_PRELOAD library that injects read errors into a server process.
//
// The environment variable READ_FAULTS names a control file. While that file exists, it contains
// "MODE SUFFIX", and the fault applies to all files whose path ends with SUFFIX. The modes are:
//   eio    Each read fails with EIO.
//   zeros  The next read returns zeros. The control file is then removed.
#include <fcntl.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

#include <cerrno>
#include <cstdlib>
#include <cstring>
#include <string>
#include <string_view>

namespace {

enum class Fault { kNone, kError, kZeros };

Fault FaultFor(int fd) {
  const char* const control_path = std::getenv("READ_FAULTS");
  const int control = control_path != nullptr ? ::open(control_path, O_RDONLY | O_CLOEXEC) : -1;
  if (control < 0) {
    return Fault::kNone;
  }
  char order[256];
  char path[4096];
  const ssize_t order_bytes = ::read(control, order, sizeof order);
  ::close(control);
  const ssize_t path_bytes =
      ::readlink(("/proc/self/fd/" + std::to_string(fd)).c_str(), path, sizeof path);
  if (order_bytes <= 0 || path_bytes <= 0) {
    return Fault::kNone;
  }
  const std::string_view text(order, static_cast<size_t>(order_bytes));
  if (!std::string_view(path, static_cast<size_t>(path_bytes))
           .ends_with(text.substr(text.find(' ') + 1))) {
    return Fault::kNone;
  }
  if (text.starts_with("eio ")) {
    return Fault::kError;
  }
  return ::unlink(control_path) == 0 ? Fault::kZeros : Fault::kNone;
}

}  // namespace

// These functions get their symbol names from asm labels, to avoid conflicts with the varying
// declarations in the system headers.
extern "C" ssize_t FaultyPread(int fd, void* to, size_t bytes, off_t offset) __asm__("pread");
extern "C" ssize_t FaultyPread64(int fd, void* to, size_t bytes, off_t offset) __asm__("pread64");
extern "C" ssize_t FaultyPreadv2(int, const iovec*, int, off_t, int) __asm__("preadv2");

ssize_t FaultyPread(int fd, void* to, size_t bytes, off_t offset) {
  const Fault fault = FaultFor(fd);
  if (fault == Fault::kError) {
    errno = EIO;
    return -1;
  }
  const ssize_t done = ::syscall(SYS_pread64, fd, to, bytes, offset);
  if (fault == Fault::kZeros && done > 0) {
    std::memset(to, 0, static_cast<size_t>(done));
  }
  return done;
}

ssize_t FaultyPread64(int fd, void* to, size_t bytes, off_t offset) {
  return FaultyPread(fd, to, bytes, offset);
}

// Always reports a page cache miss, so that the server falls back to pread, where the faults are
// injected. The server calls preadv2 only to read data that is already cached.
ssize_t FaultyPreadv2(int, const iovec*, int, off_t, int) {
  errno = EAGAIN;
  return -1;
}
